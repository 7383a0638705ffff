package watch

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/state/mvcc"
)

// In a busy moment clients take nothing while writes go on. The ring grows for the watchers that
// fall behind, so that none of them has to read the history. It returns the memory afterwards.
func TestBusyMoment(t *testing.T) {
	const most = 4 << 20
	w := newWorld(t, mvcc.Options{}, Options{RingBytes: 64 << 10, RingMaxBytes: most, QueuedEvents: 1})
	c := &catchUp{hub: w.hub}
	streams := []*Stream{w.opened(), w.opened(), w.opened()}
	for _, s := range streams {
		s.Watch(Request{Interval: point("k"), PrevKV: true})
		s.Take(nil)
	}
	puts, got := 0, make([]int, len(streams))
	for moment := range 5 {
		for range 150 { // more than the queues have room for
			w.do(w.put(strings.Repeat("x", 10_000), "k"))
			puts++
		}
		if held := w.hub.mu.ring.bytes; held < 64<<10 || held > most {
			t.Fatalf("in moment %d the ring holds %d bytes", moment, held)
		}
		for quiet := 0; quiet < 3; quiet++ {
			w.catchUp(c)
			for i, s := range streams {
				for list := s.Take(nil); len(list) > 0; list = s.Take(nil) {
					quiet = 0
					for _, r := range list {
						got[i] += r.Count
					}
				}
			}
		}
		if got[0] != puts || got[1] != puts || got[2] != puts {
			t.Fatalf("after moment %d the watchers have %v of %d events", moment, got, puts)
		}
		if held := w.hub.mu.ring.bytes; held > 64<<10 {
			t.Fatalf("after moment %d the ring still holds %d bytes", moment, held)
		}
	}
	if n := w.hub.Counts().Read; n != 0 {
		t.Errorf("%d changes were read from the history", n)
	}
}

// A client that does not read holds the memory of the ring for a limited time only.
func TestPatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most = 1 << 20
		w := newWorld(t, mvcc.Options{}, Options{RingBytes: 64 << 10, RingMaxBytes: most})
		s := w.opened()
		s.Watch(Request{Interval: point("k")})
		w.do(w.put("v", "k"))
		for range 40 {
			w.do(w.put(strings.Repeat("x", 10_000), "other"))
		}
		if held := w.hub.mu.ring.bytes; held < most/2 {
			t.Errorf("the ring holds %d bytes for a client that may still read", held)
		}
		time.Sleep(retainTimeout)
		w.do(w.put("v", "other"))
		if held := w.hub.mu.ring.bytes; held > 64<<10 {
			t.Errorf("the ring holds %d bytes for a client that does not read", held)
		}
	})
}
