package watch

import (
	"strings"
	"testing"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// Take makes a watcher lagging, and the catch-up loop makes it live again before leave has told the hub.
// The watcher must be in the index of live watchers once, and get no event twice.
func TestCaughtUpBeforeItIsKnownToLag(t *testing.T) {
	w := newWorld(t, mvcc.Options{}, Options{})
	s, err := w.hub.NewStream("client")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var revs []ident.Revision
	for range promoteRevisions + 2 {
		w.do(w.put("v", "k"))
		revs = append(revs, w.kv.Revision())
	}
	s.Watch(Request{Interval: point("k"), Start: revs[0]})
	take := func() (n int) {
		for {
			got := s.Take(nil)
			if len(got) == 0 {
				return n
			}
			for i := range got {
				n += got[i].Count
			}
		}
	}
	c := &catchUp{hub: w.hub}
	step := func() {
		if _, err := c.step(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for s.mu.watchers[0].state != live {
		step()
		take()
	}
	watcher := s.mu.watchers[0]
	if watcher.lag.group == nil {
		t.Fatal("the catcher has forgotten the watcher already; this test is about the moment before that")
	}
	// Do what Take does when the ring has dropped queued events, up to the point where it calls
	// leave.
	s.mu.Lock()
	watcher.epoch++
	watcher.next = w.kv.Revision()
	s.setState(watcher, lagging)
	s.mu.Unlock()
	for watcher.state != live {
		step()
	}
	w.hub.markLagging([]*Watcher{watcher})
	if n := take(); n != 1 {
		t.Fatalf("%d events were given again, want 1", n)
	}
	w.do(w.put("v", "k"))
	if n := take(); n != 1 {
		t.Fatalf("one event was given %d times", n)
	}
	if w.hub.mu.live.size != 1 {
		t.Fatalf("the index holds the one watcher %d times", w.hub.mu.live.size)
	}
}

// TestNoProgressOverWhatACompactionTook tests watch.W4. A compaction that cancels a watcher drops
// the events queued for it, so progress queued behind them must be dropped too.
func TestNoProgressOverWhatACompactionTook(t *testing.T) {
	w := newWorld(t, mvcc.Options{}, Options{})
	s, err := w.hub.NewStream("client")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.Watch(Request{Interval: point("k")})
	s.Take(nil)
	for range 3 {
		w.do(w.put("v", "k"))
	}
	s.Progress()
	// Make the watcher lagging, as if its queue had become full, with three events and the progress
	// queued.
	watcher := s.mu.watchers[0]
	s.mu.Lock()
	watcher.next = w.kv.Revision() + 1
	s.setState(watcher, lagging)
	s.mu.Unlock()
	w.hub.mu.Lock()
	w.hub.mu.ring.reset(watcher.next + 1)
	w.hub.mu.Unlock()
	c := &catchUp{hub: w.hub, all: []*Watcher{watcher}}
	c.cancelCompacted(watcher.next + 1)
	canceled := false
	for _, r := range s.Take(nil) {
		if r.isProgress() {
			t.Errorf("progress %d is told, and the events before it were dropped", r.Revision)
		}
		canceled = canceled || r.Canceled && r.CompactRevision > 0
	}
	if !canceled {
		t.Error("the watcher is not told that it was compacted")
	}
}

// catchUp runs the catch-up loop until it has nothing more to do.
func (w *world) catchUp(c *catchUp) {
	w.t.Helper()
	for more := true; more; {
		var err error
		if more, err = c.step(w.t.Context()); err != nil {
			w.t.Fatal(err)
		}
	}
}

// opened returns a new stream.
func (w *world) opened() *Stream {
	w.t.Helper()
	s, err := w.hub.NewStream("client")
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(s.Close)
	return s
}

// TestLapsedBatchWakes tests that a stream gets more events after a Take that returned nothing
// because the ring had dropped everything queued.
func TestLapsedBatchWakes(t *testing.T) {
	w := newWorld(t, mvcc.Options{}, Options{RingBytes: 64 << 10, RingMaxBytes: 64 << 10, QueuedEvents: 1})
	s, c := w.opened(), &catchUp{hub: w.hub}
	got, puts := 0, 0
	take := func() int {
		list := s.Take(nil)
		for i := range list {
			got += list[i].Count
		}
		return len(list)
	}
	put := func(value string) { w.do(w.put(value, "k")); puts++ }
	s.Watch(Request{Interval: point("k")})
	take()
	for range 140 { // more than the queue has room for, so the watcher becomes lagging
		put("v")
	}
	take()       // now being sent to a slow client
	w.catchUp(c) // queues references to the other events in the ring
	for range 3 {
		put(strings.Repeat("x", 60<<10)) // pushes those events out of the ring
	}
	<-s.Ready() // use up the signal; the loop calls Take, as a writer would
	for got < puts {
		if take() > 0 {
			continue
		}
		w.catchUp(c)
		select {
		case <-s.Ready():
		default:
			t.Fatalf("given %d of %d events, and nobody wakes the stream", got, puts)
		}
	}
}

// TestTickTellsAll tests that Tick sends progress to all idle watchers of a client that reads.
func TestTickTellsAll(t *testing.T) {
	const watchers = 4 * maxControls
	w := newWorld(t, mvcc.Options{}, Options{})
	s := w.opened()
	for range watchers {
		s.Watch(Request{Interval: point("k"), Progress: true})
		s.Take(nil)
	}
	s.Tick()
	if n := len(s.Take(nil)); n != watchers {
		t.Errorf("%d of %d idle watchers are told their progress", n, watchers)
	}
}

// TestProgressBetweenEvents: if a client takes many events at once, those behind a progress
// notification are not merged into a response in front of it.
func TestProgressBetweenEvents(t *testing.T) {
	w := newWorld(t, mvcc.Options{}, Options{})
	s := w.opened()
	s.Watch(Request{ID: 1, Interval: point("k"), Progress: true})
	s.Take(nil)
	for range mergeItems {
		w.do(w.put("v", "k"))
	}
	s.Tick()
	for range mergeItems {
		w.do(w.put("v", "k"))
	}
	before, told := 0, false
	for _, r := range s.Take(nil) {
		told = told || r.isProgress()
		if !told {
			before += r.Count
		}
	}
	if !told || before != mergeItems {
		t.Errorf("%d of %d events came before the progress notification (%v)", before, mergeItems, told)
	}
}

// TestNoProgressOverWhatACancelTook tests watch.W4 for events that are dropped because their
// watcher is cancelled.
func TestNoProgressOverWhatACancelTook(t *testing.T) {
	w := newWorld(t, mvcc.Options{}, Options{})
	s := w.opened()
	s.Watch(Request{ID: 1, Interval: point("a")})
	s.Watch(Request{ID: 2, Interval: point("b")})
	s.Take(nil)
	w.do(w.put("v", "a"))
	s.Progress()
	s.Cancel(1)
	for _, r := range s.Take(nil) {
		if r.isProgress() {
			t.Errorf("progress %d is told, and an event before it was dropped", r.Revision)
		}
	}
}

// TestCompactedInTheRing tests watch.W7. A compaction cancels the watcher that needs more than the
// ring holds, but not the one whose missing events are all in the ring.
func TestCompactedInTheRing(t *testing.T) {
	w := newWorld(t, mvcc.Options{}, Options{QueuedEvents: 1})
	w.do(w.put("v", "a")) // there is no watcher, so the ring does not keep it
	old, slow := w.opened(), w.opened()
	slow.Watch(Request{Interval: point("a")})
	old.Watch(Request{Interval: point("a"), Start: 2})
	const puts = 140 // more than the queue has room for, so slow becomes lagging
	for range puts {
		w.do(w.put("v", "a"))
	}
	got := 0
	take := func() {
		for _, r := range slow.Take(nil) {
			if r.Canceled {
				t.Error("it is cancelled, though the ring has what it lacks")
			}
			got += r.Count
		}
	}
	take()
	w.compact(w.kv.Revision())
	w.catchUp(&catchUp{hub: w.hub})
	take()
	if got != puts {
		t.Errorf("it got %d of %d events", got, puts)
	}
}

// TestResponsesFitClients tests that a watcher gets many revisions in responses small enough for
// gRPC clients, and that no revision is split between two.
func TestResponsesFitClients(t *testing.T) {
	w := newWorld(t, mvcc.Options{}, Options{})
	const puts = 2000
	for range puts {
		w.do(w.put(strings.Repeat("x", 5000), "a", "b"))
	}
	s := w.opened()
	s.Watch(Request{Interval: command.NewInterval([]byte("a"), []byte("c")), Start: 2})
	c := &catchUp{hub: w.hub}
	for got, idle := 0, 0; got < 2*puts; {
		w.catchUp(c)
		list := s.Take(nil)
		if idle++; len(list) > 0 {
			idle = 0
		}
		if idle > 1 { // the first empty Take confirms that the batch before was sent
			t.Fatalf("nothing comes after %d events", got)
		}
		for _, r := range list {
			if r.Bytes > fullBytes+20_000 || r.Count%2 != 0 {
				t.Errorf("a response of %d bytes with %d events", r.Bytes, r.Count)
			}
			got += r.Count
		}
	}
}

// A large revision has a response of its own, whether it comes from the queue, the ring or the history. So a client
// with a limit on messages can read every catch-up whose revisions it could read one by one.
func TestLargeRevisionComesAlone(t *testing.T) {
	for name, o := range map[string]Options{"queue": {}, "ring": {}, "history": {RingBytes: 1, RingMaxBytes: 1}} {
		w := newWorld(t, mvcc.Options{}, o)
		s, request := w.opened(), Request{Interval: point("k"), Start: 2}
		if name == "queue" {
			s.Watch(request)
		}
		for i := range 2 * mergeItems {
			w.do(w.put(strings.Repeat("x", 1+fullBytes*(i%10/9)), "k"))
		}
		if name != "queue" {
			s.Watch(request)
		}
		c := &catchUp{hub: w.hub}
		for got, turns := 0, 0; got < 2*mergeItems; turns++ {
			if w.catchUp(c); turns > 1000 {
				t.Fatalf("%s: nothing comes after %d events", name, got)
			}
			for _, r := range s.Take(nil) {
				if got += r.Count; r.Bytes > fullBytes && r.Count > 1 {
					t.Errorf("%s: a response of %d bytes has %d revisions", name, r.Bytes, r.Count)
				}
			}
		}
	}
}

// TestRebaseLower tests Rebase with a store of a lower revision. A live watcher continues with the
// next revision of that store. A watcher with a start revision in the future still waits for it.
func TestRebaseLower(t *testing.T) {
	w := newWorld(t, mvcc.Options{}, Options{})
	s, later := w.opened(), w.opened()
	s.Watch(Request{Interval: point("k")})
	for range 5 {
		w.do(w.put("v", "k"))
	}
	later.Watch(Request{Interval: point("k"), Start: w.kv.Revision() + 2})
	s.Take(nil)
	later.Take(nil)
	lower := newWorld(t, mvcc.Options{}, Options{})
	w.hub.Rebase(lower.kv)
	lower.hub = w.hub
	lower.do(lower.put("v", "k"))
	for s, want := range map[*Stream]int{s: 1, later: 0} {
		got := 0
		for _, r := range s.Take(nil) {
			got += r.Count
		}
		if got != want {
			t.Errorf("there are %d events, not %d", got, want)
		}
	}
}

// TestReadAheadOfTheHub tests watch.W1. A watcher catches up with a batch that the store has
// published, before the hub has been given that batch.
func TestReadAheadOfTheHub(t *testing.T) {
	w := newWorld(t, mvcc.Options{}, Options{})
	w.do(w.put("v", "k")) // there is no watcher, so the ring does not keep it
	s, c := w.opened(), &catchUp{hub: w.hub}
	s.Watch(Request{Interval: point("k"), Start: w.kv.Revision()})
	wr := w.kv.Begin(w.b, nil)
	wr.BeginCommand()
	w.put("v", "k")(wr)
	wr.EndCommand()
	w.commit(wr)
	w.catchUp(c)
	w.hub.Publish(wr.Changes())
	got := 0
	for range 3 {
		for _, r := range s.Take(nil) {
			got += r.Count
		}
		w.catchUp(c)
	}
	if got != 2 {
		t.Errorf("%d events of 2 are given", got)
	}
}
