package mvcc

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

// With one slot, one large read runs at a time. A waiting read gives up when its context ends, a
// long read lets others pass, and every slot is returned.
func TestScanSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		gate := newScanSlots(1)
		steps := func(ctx context.Context, v *scanThrottle, n int) error {
			for range n {
				if err := v.step(ctx); err != nil {
					return err
				}
			}
			return nil
		}
		long, small := scanThrottle{slots: gate}, scanThrottle{slots: gate}
		if err := steps(ctx, &long, freeSteps); err != nil || len(gate.taken) != 1 {
			t.Fatal(err, len(gate.taken))
		}
		if err := steps(ctx, &small, freeSteps-1); err != nil {
			t.Fatal(err)
		}
		gone := make(chan error, 1)
		go func() { gone <- steps(ctx, &scanThrottle{slots: gate}, freeSteps) }()
		synctest.Wait()
		cancel()
		if err := <-gone; !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		passed := false
		go func() {
			v := scanThrottle{slots: gate}
			if err := steps(context.Background(), &v, 2*freeSteps); err != nil {
				t.Error(err)
			}
			passed = true
			v.release()
		}()
		synctest.Wait()
		if passed {
			t.Fatal("two large reads work in one place")
		}
		if err := steps(context.Background(), &long, slotSteps); err != nil || !passed {
			t.Fatal("a long read lets nobody pass", err)
		}
		long.release()
		long.release()
		if len(gate.taken) != 0 {
			t.Error("a place is taken for ever")
		}
	})
}
