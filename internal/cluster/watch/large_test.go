package watch

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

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

// A huge response is not kept in memory, whether it has many events or large ones. A compaction takes it away only from a
// client that needs longer than ViewMaxAge.
func TestHugeRevisionIsReadWhileSent(t *testing.T) {
	for count, maxAge := range map[int]time.Duration{5000: time.Hour, 50: 0} {
		const size = 5 << 20
		w := newWorld(t, mvcc.Options{}, Options{ChunkBytes: 1 << 20, HistoryBytes: 1, ViewMaxAge: maxAge})
		var keys []string
		for i := range count {
			keys = append(keys, fmt.Sprint("k", i))
		}
		w.do(w.put(strings.Repeat("v", size/count), keys...))
		w.do(w.remove(span("k", "l")))
		s := w.reader(t).stream
		s.TakesPieces = true
		s.Watch(Request{Interval: span("k", "l"), Start: w.kv.Revision(), PrevKV: true})
		if _, err := (&catchUp{hub: w.hub}).step(t.Context()); err != nil {
			t.Fatal(err)
		}
		r := s.Take(nil)[1]
		if held := w.hub.counts.historyBytes.Load(); r.Count != count || r.Bytes < size || held > size/50 {
			t.Fatalf("a response with %d events and %d bytes has taken %d bytes", r.Count, r.Bytes, held)
		}
		awaitNoView := func() {
			for end := time.Now().Add(time.Minute); w.db.Metrics().Snapshots.Count > 0; runtime.Gosched() {
				if time.Now().After(end) {
					t.Fatal("the view stays open")
				}
			}
		}
		var afterCompaction error
		if maxAge == 0 {
			awaitNoView()
			afterCompaction = mvcc.ErrCompacted
		}
		for i, want := range []error{nil, afterCompaction} {
			if i == 1 {
				w.compact(w.kv.Revision())
			}
			if wire, err := r.Pieces[i].Encode(); !errors.Is(err, want) || err == nil && len(wire) != r.Pieces[i].Bytes {
				t.Errorf("%d keys: piece %d has %d bytes: %v", count, i, len(wire), err)
			}
		}
		s.Take(nil)
		awaitNoView()
	}
}

// A piece leaves out the changes between its own that its watcher does not want.
func TestPieceSkipsOtherChanges(t *testing.T) {
	w := newWorld(t, mvcc.Options{}, Options{ChunkChanges: 1, HistoryBytes: 1})
	w.do(w.put("value", "k0"))
	w.do(func(wr *mvcc.Writer) {
		w.put("value", "k1", "other")(wr)
		w.remove(point("k0"))(wr)
		w.put("value", "k2")(wr)
	})
	r := w.reader(t)
	r.stream.TakesPieces = true
	got := r.watch(Request{ID: 1, Interval: span("k", "l"), Start: w.kv.Revision(), NoDelete: true})
	if _, err := (&catchUp{hub: w.hub}).step(t.Context()); err != nil {
		t.Fatal(err)
	}
	if r.take(); len(got.changes) != 2 {
		t.Errorf("the watcher got %v", got.changes)
	}
}

// Clients that resume at a huge revision one after another, and do not read, share one limit of memory.
func TestStoppedReadersShareTheLimit(t *testing.T) {
	const limit = 1 << 20
	w := newWorld(t, mvcc.Options{}, Options{ChunkBytes: limit, HistoryBytes: limit})
	var keys []string
	for i := range 100 {
		keys = append(keys, fmt.Sprint("k", i))
	}
	w.do(w.put(strings.Repeat("v", limit/50), keys...))
	w.do(w.remove(span("k", "l")))
	for range 5 {
		s := w.reader(t).stream
		s.TakesPieces = true
		s.Watch(Request{Interval: span("k", "l"), Start: w.kv.Revision(), PrevKV: true})
		if _, err := (&catchUp{hub: w.hub}).step(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if held := w.hub.counts.historyBytes.Load(); held < limit || held > 2*limit {
		t.Errorf("five readers hold %d bytes", held)
	}
	for w.db.Metrics().Snapshots.Count > 0 { // the views close by themselves
		runtime.Gosched()
	}
}
