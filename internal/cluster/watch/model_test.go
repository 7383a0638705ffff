package watch

import (
	"bytes"
	"context"
	"fmt"
	"math/rand"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/testkit/seed"
)

// reader is the client of a stream. It calls Take at its own pace and records what each watcher is
// given.
type reader struct {
	t      testing.TB
	stream *Stream
	got    map[int64]*record
}

// mark is a progress notification, with the number of changes that the watcher had been given
// before it.
type mark struct {
	rev   ident.Revision
	given int
}

// record is what one watcher was given.
type record struct {
	request   Request
	from      ident.Revision // the first revision that the watcher must be given
	changes   []change
	created   bool
	canceled  bool
	compacted ident.Revision
	progress  []mark
	header    ident.Revision // of the last response with events
}

func (w *world) reader(t testing.TB) *reader {
	t.Helper()
	s, err := w.hub.NewStream("client")
	if err != nil {
		t.Fatal(err)
	}
	return &reader{t: t, stream: s, got: map[int64]*record{}}
}

// watch creates a watcher and records the request under its id, which must not be 0.
func (r *reader) watch(q Request) *record {
	rec := &record{request: q, from: q.Start}
	r.got[q.ID] = rec
	r.stream.Watch(q)
	return rec
}

// take calls Take once and reports whether it returned anything.
func (r *reader) take() bool {
	list := r.stream.Take(nil)
	for i := range list {
		r.note(&list[i])
	}
	return len(list) > 0
}

// note checks one response as far as possible without the model, and records it.
func (r *reader) note(response *Response) {
	r.t.Helper()
	if response.WatchID == AllWatchers {
		for _, rec := range r.got {
			if rec.created && !rec.canceled {
				rec.progress = append(rec.progress, mark{response.Revision, len(rec.changes)})
			}
		}
		return
	}
	for _, p := range response.Pieces {
		wire, err := p.Encode()
		if err != nil || len(wire) != p.Bytes {
			r.t.Fatalf("a piece of %d bytes has %d: %v", p.Bytes, len(wire), err)
		}
		response.Events = append(response.Events, wire)
	}
	rec := r.got[response.WatchID]
	switch {
	case rec == nil || rec.canceled:
		r.t.Fatalf("a response for watcher %d, which is none: %+v", response.WatchID, response)
	case response.Created:
		rec.created = true
		if rec.from == 0 {
			rec.from = response.Revision + 1
		}
		return
	case response.Canceled:
		rec.canceled, rec.compacted = true, response.CompactRevision
		return
	case !rec.created:
		r.t.Fatalf("events of watcher %d come before it is created", response.WatchID)
	case len(response.Events) == 0:
		rec.progress = append(rec.progress, mark{response.Revision, len(rec.changes)})
		return
	}
	last := ident.Revision(0)
	if n := len(rec.changes); n > 0 {
		last = rec.changes[n-1].rev
	}
	var events []*mvccpb.Event
	pieces, size := response.Events, len(bytes.Join(response.Events, nil))
	if !response.Fragment {
		pieces = [][]byte{bytes.Join(pieces, nil)}
	}
	if size != response.Bytes {
		r.t.Fatalf("a response has %d bytes and counts %d", size, response.Bytes)
	}
	for _, b := range pieces {
		var m etcdserverpb.WatchResponse
		if err := proto.Unmarshal(b, &m); err != nil || len(m.Events) == 0 || response.Fragment && len(m.Events) > 1 && len(b) > joinedBytes {
			r.t.Fatalf("%x is not what a piece holds: %v", b, err)
		}
		events = append(events, m.Events...)
	}
	if len(events) != response.Count {
		r.t.Fatalf("a response has %d events and counts %d", len(events), response.Count)
	}
	for _, e := range events {
		c := r.decode(e, rec.request.PrevKV)
		if c.rev == last {
			r.t.Fatalf("watcher %d is given revision %d in two responses", response.WatchID, c.rev)
		}
		rec.changes = append(rec.changes, c)
		if c.rev > response.Revision {
			r.t.Fatalf("a header of revision %d stands over an event of %d", response.Revision, c.rev)
		}
		if c.rev <= rec.header {
			r.t.Fatalf("an event of %d comes after a header of %d (W8)", c.rev, rec.header)
		}
	}
	rec.header = response.Revision
}

func (r *reader) decode(e *mvccpb.Event, before bool) change {
	c := change{rev: ident.Revision(e.Kv.ModRevision), key: string(e.Kv.Key), value: string(e.Kv.Value),
		create: ident.Revision(e.Kv.CreateRevision), version: e.Kv.Version, deleted: e.Type == mvccpb.Event_DELETE}
	if e.PrevKv != nil {
		c.existed, c.before = true, string(e.PrevKv.Value)
		if !before {
			r.t.Fatalf("%v has a previous version that was not asked for", c)
		}
	}
	return c
}

// want returns the changes that the model gives the watcher up to revision upTo.
func (w *world) want(rec *record, upTo ident.Revision) (out []change) {
	q := &rec.request
	for _, c := range w.log {
		if c.rev < rec.from || c.rev > upTo || !q.Interval.Contains([]byte(c.key)) || c.deleted && q.NoDelete || !c.deleted && q.NoPut {
			continue
		}
		if !q.PrevKV {
			c.before, c.existed = "", false
		}
		out = append(out, c)
	}
	return out
}

// check compares the changes of a watcher with those of the model. A cancelled watcher has only the
// first of them. If a change lies exactly at a compacted revision, its previous version may be
// missing.
func (w *world) check(id int64, rec *record, upTo ident.Revision, compactions []ident.Revision) {
	w.t.Helper()
	want := w.want(rec, upTo)
	if rec.canceled {
		if len(rec.changes) > len(want) {
			w.t.Fatalf("watcher %d was given %d changes of %d", id, len(rec.changes), len(want))
		}
		if n := len(rec.changes); rec.compacted != 0 && n > 0 && rec.changes[n-1].rev >= rec.compacted {
			w.t.Fatalf("watcher %d was cancelled as compacted at %d, but was given %d", id, rec.compacted, rec.changes[n-1].rev)
		}
		want = want[:len(rec.changes)]
	}
	for i := range rec.changes {
		have := rec.changes[i]
		if i < len(want) && !have.existed && want[i].existed && slices.Contains(compactions, have.rev) {
			want[i].existed, want[i].before = false, ""
		}
		if i >= len(want) || have != want[i] {
			w.t.Fatalf("watcher %d of %v from %d: change %d is %v, want %v", id, rec.request, rec.from, i, have, want[min(i, len(want)-1):])
		}
	}
	for _, p := range rec.progress {
		if p.given < len(want) && want[p.given].rev <= p.rev {
			w.t.Fatalf("watcher %d was told of progress to %d before it was given %v", id, p.rev, want[p.given])
		}
	}
	if len(rec.changes) != len(want) {
		w.t.Fatalf("watcher %d of %v from %d was given %d changes up to %d, want %d; the first missing is %v", id, rec.request, rec.from,
			len(rec.changes), upTo, len(want), want[len(rec.changes)])
	}
}

// Every watcher is given what the model says, with random writes, readers, compactions and limits:
// watch.W1, W2, W6 and W7.
func TestAgreesWithModel(t *testing.T) {
	first := seed.Of(t)
	for i := range uint64(12) {
		t.Run(fmt.Sprint(first+i), func(t *testing.T) { playModel(t, rand.New(rand.NewSource(int64(first+i)))) })
	}
}

func playModel(t *testing.T, r *rand.Rand) {
	o := Options{
		RingBytes:    []int64{1, 2 << 10, 1 << 20}[r.Intn(3)],
		RingMaxBytes: []int64{1, 4 << 10, 1 << 20}[r.Intn(3)],
		QueuedEvents: []int64{1, 1 << 10}[r.Intn(2)],
		ChunkChanges: 1 + r.Intn(1<<r.Intn(7)),
		ChunkBytes:   1 + r.Intn(4000),
		HistoryBytes: []int64{1, 600, 1 << 20}[r.Intn(3)],
		ViewMaxAge:   time.Hour,
	}
	mo := mvcc.Options{EventBytes: []int{300, 2000, 1 << 20}[r.Intn(3)], RowCacheBytes: []int64{-1, 1 << 20}[r.Intn(2)], IndexSearches: 1}
	w := newWorld(t, mo, o).run()
	w.late = func() bool { return r.Intn(10) == 0 }
	var readers []*reader
	for i := range 4 {
		readers = append(readers, w.reader(t))
		readers[i].stream.TakesPieces = i > 0
	}
	var compactions []ident.Revision
	next := int64(0)
	for range 400 {
		switch n := r.Intn(100); {
		case n < 50:
			var commands []func(*mvcc.Writer)
			for range 1 + r.Intn(4) {
				commands = append(commands, w.randomCommand(r))
			}
			w.do(commands...)
			if w.kv.NeedsIndexing() {
				if _, _, err := w.kv.IndexKeys(func() error { return nil }); err != nil {
					t.Fatal(err)
				}
			}
		case n < 70:
			next++
			q := Request{ID: next, Interval: randomInterval(r), PrevKV: r.Intn(2) == 0, Fragment: r.Intn(5) == 0,
				Progress: r.Intn(3) == 0, NoPut: r.Intn(6) == 0, NoDelete: r.Intn(6) == 0}
			switch r.Intn(4) {
			case 0:
			case 1:
				q.Start = w.kv.Revision() + ident.Revision(r.Intn(30))
			default:
				q.Start = max(1, w.kv.Revision()-ident.Revision(r.Intn(200)))
			}
			readers[r.Intn(len(readers))].watch(q)
		case n < 90:
			rd := readers[r.Intn(len(readers))]
			for range r.Intn(4) {
				rd.take()
			}
		case n < 92 && next > 0:
			rd := readers[r.Intn(len(readers))]
			rd.stream.Cancel(1 + r.Int63n(next))
		case n < 94 && w.kv.Revision() > w.kv.Compacted()+5:
			at := max(w.kv.Compacted()+1, w.kv.Revision()-ident.Revision(r.Intn(60)))
			compactions = append(compactions, at)
			w.compact(at)
		case n < 97:
			readers[r.Intn(len(readers))].stream.Progress()
		case n < 98:
			readers[r.Intn(len(readers))].stream.Tick()
		default:
			// Let the catch-up loop run for a random while.
			for range r.Intn(50) {
				runtime.Gosched()
			}
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	for _, rd := range readers {
		rd.drain(ctx)
		for id, rec := range rd.got {
			if !rec.created {
				t.Errorf("watcher %d was never created", id)
			}
			w.check(id, rec, w.kv.Revision(), compactions)
		}
		rd.stream.Close()
	}
	if c := w.hub.Counts(); c.Streams != 0 || c.Watchers != 0 || c.Lagging != 0 || c.Pending != 0 {
		t.Errorf("after all streams are closed the counts are %+v", c)
	}
	if n := w.hub.counts.historyBytes.Load(); n != 0 {
		t.Errorf("%d bytes of chunks are still counted", n)
	}
}

// drain calls Take until every watcher has been given everything.
func (r *reader) drain(ctx context.Context) {
	r.t.Helper()
	for {
		for r.take() {
		}
		r.stream.mu.Lock()
		quiet := r.stream.mu.lagging == 0 && r.stream.mu.items.len() == 0
		r.stream.mu.Unlock()
		if quiet {
			return
		}
		select {
		case <-r.stream.Ready():
		case <-ctx.Done():
			r.t.Fatal("a stream never came to rest")
		}
	}
}

func (w *world) randomCommand(r *rand.Rand) func(*mvcc.Writer) {
	key := func() string { return fmt.Sprintf("k%02d", r.Intn(30)) }
	value := func() string { return fmt.Sprintf("%d-%s", r.Intn(1000), strings.Repeat("x", r.Intn(100))) }
	switch r.Intn(6) {
	case 0:
		return w.remove(point(key()))
	case 1:
		start := r.Intn(30)
		return w.remove(span(fmt.Sprintf("k%02d", start), fmt.Sprintf("k%02d", start+r.Intn(5))))
	case 2:
		keys := map[string]bool{}
		for range 1 + r.Intn(8) {
			keys[key()] = true
		}
		var list []string
		for k := range keys {
			list = append(list, k)
		}
		slices.Sort(list)
		return w.put(value(), list...)
	default:
		return w.put(value(), key())
	}
}

func randomInterval(r *rand.Rand) command.Interval {
	start := r.Intn(30)
	switch r.Intn(4) {
	case 0:
		return point(fmt.Sprintf("k%02d", start))
	case 1:
		return span(fmt.Sprintf("k%02d", start), "\x00")
	default:
		return span(fmt.Sprintf("k%02d", start), fmt.Sprintf("k%02d", start+1+r.Intn(15)))
	}
}
