package server

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"holdfast/internal/lib/throttle"
)

// A list keeps its share of the window until it is sent. While writers wait, it also has a slot, which it keeps for as
// long again. A slow client loses the slot first, and the share later. Both are given back exactly once.
func TestTurnsOfLists(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	for _, c := range []struct {
		name               string
		writing            bool
		size               int64
		sent, window, slot time.Duration
	}{
		{"no writes", false, 1 << 20, 5 * time.Millisecond, 5 * time.Millisecond, 0},
		{"no writes, slow client", false, 1 << 20, time.Minute, maxWindowHold, 0},
		{"no writes, above the window", false, 2 * listWindow, time.Minute, 0, 0},
		{"writes", true, 1 << 20, 5 * time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond},
		{"writes, above the window", true, 2 * listWindow, 5 * time.Millisecond, 0, 10 * time.Millisecond},
		{"writes, slow client", true, 1 << 20, time.Minute, maxWindowHold, maxSlotHold},
		{"writes, small answer", true, largeBytes, time.Minute, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			gate, began := newListGate(throttle.New()), time.Now()
			if c.writing {
				gate.writers.Begin()
			}
			leave, _ := gate.enter(t.Context(), c.size)
			time.AfterFunc(c.sent, func() { leave(); leave() })
			freeAfter := func(s *semaphore.Weighted, all int64, want time.Duration) {
				if err := s.Acquire(t.Context(), all); err != nil || time.Since(began) != want {
					t.Errorf("%s: all %d were free after %v (%v), want %v", c.name, all, time.Since(began), err, want)
				}
			}
			go freeAfter(gate.slots, 1, c.slot)
			freeAfter(gate.window, listWindow, c.window)
			time.Sleep(2 * time.Minute)
			if gate.window.TryAcquire(1) || gate.slots.TryAcquire(1) {
				t.Errorf("%s: something was given back twice", c.name)
			}
		})
	}
}

// Lists that have queued before the first write give way to writers too.
func TestQueuedListsNoticeWriters(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	synctest.Test(t, func(t *testing.T) {
		gate := newListGate(throttle.New())
		leave, _ := gate.enter(t.Context(), listWindow)
		var passed atomic.Int32
		for range 8 {
			go func() {
				if _, err := gate.enter(t.Context(), 1<<20); err == nil {
					passed.Add(1)
				}
			}()
		}
		synctest.Wait()
		gate.writers.Begin()
		leave()
		if synctest.Wait(); passed.Load() != 1 {
			t.Errorf("%d lists have passed at once", passed.Load())
		}
	})
}
