package source

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestStalled: a stream that brings nothing is opened at another member, and gets more and more time. So a revision that takes long to
// send arrives at last.
func TestStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &Stream{reopen: make(chan struct{}, 1)}
		f.arrived.Store(time.Now().UnixNano())
		f.stallTimeout.Store(int64(stallTimeout))
		f.received.Store(7)
		var moves []time.Duration
		for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(time.Second) {
			f.ReopenIfStalled(7) // has arrived
			if len(f.reopen) > 0 {
				t.Fatal("it moves although it has everything")
			}
			f.ReopenIfStalled(8)
			select {
			case <-f.reopen:
				moves = append(moves, time.Since(began))
			default:
			}
		}
		if len(moves) != 3 || moves[0] != 6*time.Second || moves[2]-moves[1] < 20*time.Second {
			t.Errorf("it moves after %v", moves)
		}
	})
}
