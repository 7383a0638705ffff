package source

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestStalled: a stream that brings nothing is opened at another member, and gets more and more time. So a revision that takes long to
// send arrives at last.
func TestStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, member := new(Stream), new(Remote)
		member.open, member.closed = context.WithCancel(t.Context())
		f.watch.Store(&Watch{remote: member})
		f.recordArrival(7)
		var moves []time.Duration
		for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(time.Second) {
			f.ReopenIfStalled(7) // has arrived
			if member.open.Err() != nil {
				t.Fatal("it moves although it has everything")
			}
			f.ReopenIfStalled(8)
			if member.open.Err() != nil {
				moves = append(moves, time.Since(began))
				member.open, member.closed = context.WithCancel(t.Context())
			}
		}
		if len(moves) != 3 || moves[0] != 6*time.Second || moves[2]-moves[1] < 20*time.Second {
			t.Errorf("it moves after %v", moves)
		}
	})
}
