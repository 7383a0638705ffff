package watch

import (
	"fmt"
	"testing"

	"holdfast/internal/state/mvcc"
)

// A large deletion takes about the memory of its response, once for all watchers.
func TestMemoryOfLargeRevision(t *testing.T) {
	w := newWorld(t, mvcc.Options{}, Options{})
	keys := make([]string, 20_000)
	for i := range keys {
		keys[i] = fmt.Sprintf("key/%016d", i)
	}
	w.do(w.put("value", keys...))
	w.do(w.remove(span("k", "l")))
	var streams []*Stream
	for i := range 3 {
		s, err := w.hub.NewStream("client")
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		s.Watch(Request{Interval: span("k", "l"), Start: w.kv.Revision(), PrevKV: true, Fragment: i == 0})
		streams = append(streams, s)
	}
	before := heap()
	if _, err := (&catchUp{hub: w.hub}).step(t.Context()); err != nil {
		t.Fatal(err)
	}
	held := heap() - before
	for _, s := range streams {
		r := s.Take(nil)[1]
		if r.Count != len(keys) || held > 2*int64(r.Bytes) {
			t.Errorf("a response with %d events and %d bytes has taken %d bytes", r.Count, r.Bytes, held)
		}
		if r.Fragment && len(r.Events[0]) > joinedBytes {
			t.Errorf("%d bytes cannot be divided into fragments", len(r.Events[0]))
		}
	}
}
