package abandon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Run waits for the work, but at most for the grace after its context has ended. Only abandoned work calls late.
func TestRun(t *testing.T) {
	const grace = 5 * time.Second
	for _, c := range []struct {
		name               string
		work, stop, waited time.Duration
		returned           bool
	}{
		{"long work without a stop", time.Minute, time.Hour, time.Minute, true},
		{"work that ends within the grace", 4 * time.Second, time.Second, 4 * time.Second, true},
		{"work that ends later", time.Minute, time.Second, time.Second + grace, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.stop)
				defer cancel()
				began, late := time.Now(), make(chan struct{}, 1)
				returned := Run(ctx, grace, func() { time.Sleep(c.work) }, func() { late <- struct{}{} })
				if waited := time.Since(began); returned != c.returned || waited != c.waited {
					t.Errorf("Run reports %v after %v", returned, waited)
				}
				time.Sleep(time.Hour)
				if called := len(late) > 0; called == c.returned {
					t.Errorf("late was called: %v", called)
				}
			})
		})
	}
}
