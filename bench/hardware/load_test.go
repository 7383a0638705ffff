package main

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Requests that hang delay no others (W2), and those that fail at once do not count as fast (W3).
func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, began := &load{length: 5 * time.Second, outcomes: map[string]outcome{}}, time.Now()
		l.pace(t.Context(), flow{time.Second / 10, func(n int) {
			l.request(t.Context(), "put", func(ctx context.Context) error {
				if n%2 == 0 {
					<-ctx.Done()
				}
				return errors.New("refused")
			})
		}})
		if o := l.outcomes["put"]; o.count != 50 || o.failed != 50 || slices.Min(o.took) != requestTimeout {
			t.Errorf("the outcome is %+v", o)
		}
		if took := time.Since(began); took > l.length+requestTimeout {
			t.Errorf("the load took %v", took)
		}
	})
}
