package throttle

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Writers wait while the log or the applier is at work, however long that takes, and for a while
// after each write (throttle.P1).
func TestWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New()
		expect := func(what string, want bool) {
			t.Helper()
			if w.Waiting() != want {
				t.Errorf("%s: waiting is %v", what, !want)
			}
		}
		expect("before the first write", false)
		w.Begin()
		time.Sleep(time.Minute)
		expect("during a slow write", true)
		w.End()
		expect("after an entry that no client asked for", false)
		w.Served()
		time.Sleep(recent - 1)
		expect("soon after a write", true)
		time.Sleep(time.Millisecond)
		expect("later", false)
		if (*Writers)(nil).Waiting() {
			t.Error("somebody waits for a member without writers")
		}
	})
}

// A rest is as long as its share says, but never longer than the longest one (throttle.P2), and a part of
// it is left out in haste. If the share is exact, rests that took too long shorten later ones.
func TestRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New()
		share := Share{PauseFactor: 4, MaxPause: 20 * time.Millisecond, MinWork: time.Millisecond, Exact: true}
		haste := 0.0
		work := w.UrgentWork(share, func() float64 { return haste })
		after := func(worked, want time.Duration) {
			t.Helper()
			time.Sleep(worked)
			began := time.Now()
			work.Pause(t.Context())
			if rested := time.Since(began); rested != want {
				t.Errorf("after %v of work it rests for %v, want %v", worked, rested, want)
			}
		}
		after(time.Second, 0) // nobody waits
		w.Begin()
		after(time.Millisecond/2, 0)
		after(time.Millisecond/2, 4*time.Millisecond)
		after(3*time.Millisecond, 12*time.Millisecond)
		after(time.Second, 20*time.Millisecond)
		haste = 0.75
		after(4*time.Millisecond, 4*time.Millisecond)
		haste = 0
		late := func() {
			time.Sleep(2 * time.Millisecond)
			rest := work.Due()
			time.Sleep(3 * time.Millisecond) // the goroutine gets no processor
			work.Sleep(t.Context(), rest)
		}
		late()
		after(2*time.Millisecond, 5*time.Millisecond)
		work.share.Exact = false
		late()
		after(2*time.Millisecond, 8*time.Millisecond)
		time.Sleep(time.Minute)
		work.Begin()
		after(time.Millisecond, 4*time.Millisecond)
		stopped, stop := context.WithCancel(t.Context())
		stop()
		began := time.Now()
		time.Sleep(2 * time.Millisecond)
		work.Pause(stopped)
		if took := time.Since(began); took != 2*time.Millisecond {
			t.Errorf("a rest goes on for %v after its context has ended", took-2*time.Millisecond)
		}
	})
}

// Goroutines that share a Work rest together, so that none of them takes a processor during the
// rest.
func TestRestsTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New()
		w.Begin()
		work := w.Work(Share{PauseFactor: 7, MaxPause: time.Second})
		began := time.Now()
		var wait sync.WaitGroup
		for range 3 {
			wait.Go(func() {
				for range 1000 {
					time.Sleep(time.Millisecond)
					work.Pause(t.Context())
					if since := time.Since(began) % (8 * time.Millisecond); since != 0 {
						t.Errorf("one works %v after the last common rest", since)
						return
					}
				}
			})
		}
		wait.Wait()
	})
}
