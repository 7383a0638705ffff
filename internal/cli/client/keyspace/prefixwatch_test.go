package keyspace

import (
	"testing"
	"time"

	"holdfast/internal/testkit/virtualtime"
)

// TestChangesSettle: changes in quick succession share a read, and changes without an end cannot put it off.
func TestChangesSettle(t *testing.T) {
	const gap = 150 * time.Millisecond
	for changes, want := range map[int]time.Duration{0: time.Minute, 1: quietTime, 4: 3*gap + quietTime, 20: maxSettleTime} {
		virtualtime.Test(t, func(t *testing.T) {
			w := &prefixWatch{changes: make(chan struct{}, changes)}
			for i := range changes {
				defer time.AfterFunc(time.Duration(i)*gap, func() { w.changes <- struct{}{} }).Stop()
			}
			began := time.Now()
			if w.await(t.Context(), time.Minute); time.Since(began) != want {
				t.Errorf("with %d changes it waits for %v, want %v", changes, time.Since(began), want)
			}
		})
	}
}
