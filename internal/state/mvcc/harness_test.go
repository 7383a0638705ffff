package mvcc

import (
	"context"
	"errors"
	"math/rand"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/batch"
	"holdfast/internal/storage/store"
)

var testIdentity = ident.Identity{Cluster: 1, Member: 2, Incarnation: 3}

// harness is a store under test, with the few steps around it that the machine does in a member.
type harness struct {
	t       testing.TB
	fs      vfs.FS
	store   store.Options
	options Options
	db      *store.DB
	s       *Store
	b       *batch.Batch
	applied store.Applied
}

func newHarness(t testing.TB, fs vfs.FS, o Options) *harness {
	t.Helper()
	genesis := func(set func(key, value []byte)) error {
		set(store.AppliedKey(), store.EncodeApplied(store.Applied{Revision: FirstRevision, Compacted: NeverCompacted}))
		return nil
	}
	if err := store.Create(fs, "db", testIdentity, genesis); err != nil {
		t.Fatal(err)
	}
	w := &harness{t: t, fs: fs, options: o}
	w.open()
	t.Cleanup(func() {
		if w.db != nil {
			w.close(false)
		}
	})
	return w
}

func (w *harness) open() {
	w.t.Helper()
	var err error
	if w.db, err = store.Open(w.fs, "db", testIdentity, w.store); err != nil {
		w.t.Fatal(err)
	}
	if w.s, err = Open(w.db, w.options); err != nil {
		w.t.Fatal(err)
	}
	if w.applied, err = w.db.Applied(); err != nil {
		w.t.Fatal(err)
	}
	w.b = batch.New(w.db)
}

func (w *harness) close(flush bool) {
	w.t.Helper()
	if w.s.writer != nil {
		w.s.writer.Discard()
	}
	if err := errors.Join(w.b.Close(), w.db.Close(flush)); err != nil {
		w.t.Fatal(err)
	}
	w.db = nil
}

// commit writes the applied record, commits the batch and publishes it.
func (w *harness) commit(wr *Writer) {
	w.t.Helper()
	w.applied.Position.Index++
	w.record(wr)
	if err := w.b.Commit(); err != nil {
		w.t.Fatal(err)
	}
	w.s.Publish(wr)
}

func (w *harness) record(wr *Writer) {
	wr.Fill(&w.applied)
	w.b.Set(store.AppliedKey(), store.EncodeApplied(w.applied))
}

// put writes one key in a batch of its own.
func (w *harness) put(key, value string) {
	w.t.Helper()
	wr := w.s.Begin(w.b, nil)
	wr.BeginCommand()
	wr.Put([]byte(key), []byte(value), 0)
	wr.EndCommand()
	w.commit(wr)
}

// do runs one command in a batch of its own.
func (w *harness) do(command func(*Writer)) Changes {
	w.t.Helper()
	wr := w.s.Begin(w.b, nil)
	wr.BeginCommand()
	command(wr)
	wr.EndCommand()
	w.commit(wr)
	c := wr.Changes()
	c.Events = slices.Clone(c.Events)
	return c
}

// compact runs a compaction to rev, without deleting anything.
func (w *harness) compact(rev ident.Revision) {
	w.t.Helper()
	w.do(func(wr *Writer) {
		if err := wr.Compact(rev); err != nil {
			w.t.Fatal(err)
		}
	})
}

// deleteAll runs local deleting until nothing is left to do.
func (w *harness) deleteAll() {
	w.t.Helper()
	for done := false; !done; {
		var err error
		if done, err = w.s.CompactStep(nil); err != nil {
			w.t.Fatal(err)
		}
	}
}

// rewrite calls Rewrite, runs write while the applier is being stopped, and reports whether Rewrite
// did the work.
func (w *harness) rewrite(write func()) bool {
	w.t.Helper()
	resumed := false
	done, err := w.s.Rewrite(nil, func() (func(), error) {
		write()
		return func() { resumed = true }, nil
	})
	if err != nil || done && !resumed {
		w.t.Fatalf("rewrite: done is %v, the applier may go on: %v, %v", done, resumed, err)
	}
	return done
}

// prune calls prune, which works even where Prune would decline, and runs write in between. It
// reports whether there was anything to do.
func (w *harness) prune(write func()) bool {
	w.t.Helper()
	done, err := w.s.prune(context.Background(), write)
	if err != nil {
		w.t.Fatal(err)
	}
	return done
}

func (w *harness) check() {
	w.t.Helper()
	if err := w.s.Check(context.Background(), func(p string) { w.t.Errorf("check: %s", p) }); err != nil {
		w.t.Fatal(err)
	}
	if w.t.Failed() {
		w.t.FailNow()
	}
}

func decodeAnswer(t testing.TB, a Answer) *etcdserverpb.RangeResponse {
	t.Helper()
	var r etcdserverpb.RangeResponse
	if err := proto.Unmarshal(a.Body, &r); err != nil {
		t.Fatal(err)
	}
	if int64(len(r.Kvs)) != int64(a.Kvs) || r.Count != a.Count || r.More != a.More {
		t.Fatalf("the fields of an answer (%d, %d, %v) are not those of its body (%d, %d, %v)", a.Kvs, a.Count, a.More, len(r.Kvs), r.Count, r.More)
	}
	return &r
}

// same fails the test unless an answer equals that of the model.
func same(t testing.TB, r command.Range, got Answer, err error, want *etcdserverpb.RangeResponse, wantErr error) {
	t.Helper()
	if !errors.Is(err, wantErr) {
		t.Fatalf("%+v: error %v, want %v", r, err, wantErr)
	}
	if err != nil {
		return
	}
	defer got.Release()
	if have := decodeAnswer(t, got); !proto.Equal(have, want) {
		t.Fatalf("%+v:\nhave %v\nwant %v", r, have, want)
	}
}

// play runs one random batch on the store and the model, and compares what the commands see.
func (w *harness) play(r *rand.Rand, m *model) {
	w.t.Helper()
	wr := w.s.Begin(w.b, nil)
	from := m.revision
	for range 1 + r.Intn(5) {
		wr.BeginCommand()
		changed := false
		head := func() ident.Revision {
			if changed {
				return m.revision + 1
			}
			return m.revision
		}
		for range 1 + r.Intn(4) {
			switch r.Intn(8) {
			case 0, 1, 2, 3:
				key, value, lease := randomKey(r), make([]byte, r.Intn(12)), ident.LeaseID(r.Intn(3)*r.Intn(1<<30))
				r.Read(value)
				put := wr.Put
				if r.Intn(2) == 0 {
					put = wr.Replace
				}
				prev := put(key, value, lease)
				bare := prev.Encoded == nil
				f, ok := m.at(string(key), head())
				if prev.Exists() != ok || ok && (prev.Mod != f.rev || !bare && string(prev.Value()) != f.value || prev.Lease != f.lease || prev.Version != f.version || prev.Create != f.create) {
					w.t.Fatalf("put %q: previous %+v, want %+v (%v)", key, prev, f, ok)
				}
				m.put(string(key), string(value), lease)
				changed = true
			case 4, 5:
				iv := randomInterval(r)
				if r.Intn(2) == 0 {
					iv = command.NewInterval(randomKey(r), nil)
				}
				want := m.remove(iv)
				told := int64(0)
				o := DeleteOptions{Prev: func(Row) { told++ }, Step: func() { wr.SpillIfFull(func() { w.record(wr); w.b.Spill() }) }}
				if got := wr.DeleteRange(iv, o); got != want || told != want {
					w.t.Fatalf("delete %+v: %d (%d told), want %d", iv, got, told, want)
				}
				changed = changed || want > 0
			case 6:
				q := randomRange(r, m.revision)
				a, err := wr.Range(q)
				want, wantErr := m.answer(q, head())
				same(w.t, q, a, err, want, wantErr)
			case 7:
				rev := m.revision - ident.Revision(r.Intn(8)-1)
				want := error(nil)
				if rev <= m.compacted {
					want = ErrCompacted
				} else if rev > head() {
					want = ErrFutureRevision
				} else if r.Intn(4) > 0 {
					continue
				} else {
					m.compacted = rev
				}
				if err := wr.Compact(rev); !errors.Is(err, want) {
					w.t.Fatalf("compact %d: %v, want %v", rev, err, want)
				}
			}
		}
		if wr.EndCommand() != changed {
			w.t.Fatalf("a command changed something: %v, want %v", !changed, changed)
		}
		if changed {
			m.revision++
		}
	}
	w.commit(wr)
	if c := wr.Changes(); c.Last != m.revision || w.s.Revision() != m.revision {
		w.t.Fatalf("revision %d and %d, want %d", c.Last, w.s.Revision(), m.revision)
	} else {
		checkChanges(w.t, c, from)
	}
}

// checkChanges checks that the events come in the order of (revision, sub) without a gap
// (machine.M4).
func checkChanges(t testing.TB, c Changes, from ident.Revision) {
	t.Helper()
	rev, sub := from, uint32(0)
	for _, e := range c.Events {
		switch {
		case e.Revision == rev && e.Sub == sub:
		case e.Revision == rev+1 && e.Sub == 0:
		default:
			t.Fatalf("event %d of revision %d after %d of %d", e.Sub, e.Revision, sub, rev)
		}
		rev, sub = e.Revision, e.Sub+1
		if e.Row.Mod != rev || c.Unlisted != 0 && e.Revision >= c.Unlisted {
			t.Fatalf("event %+v does not belong into %d", e, c.Unlisted)
		}
	}
	if c.Unlisted == 0 && rev != c.Last || c.Unlisted != 0 && rev != c.Unlisted-1 {
		t.Fatalf("the events end at %d, the batch at %d, unlisted from %d", rev, c.Last, c.Unlisted)
	}
}

// index fills the index of keys, with random writes in between.
func (w *harness) index(r *rand.Rand, m *model) {
	w.t.Helper()
	w.s.hooks.found = func() {
		if r.Intn(10) == 0 {
			w.play(r, m)
		}
	}
	defer func() { w.s.hooks.found = nil }()
	if _, _, err := w.s.IndexKeys(func() error { return nil }); err != nil {
		w.t.Fatal(err)
	}
}

// inPieces reads the Rows of a into its Body, in pieces of the sizes that next returns.
func inPieces(t testing.TB, a Answer, next func() int) Answer {
	t.Helper()
	var rows []byte
	for len(rows) < a.Rows.Len() {
		piece := make([]byte, next())
		n, err := a.Rows.Read(piece)
		if err != nil {
			t.Fatalf("after %d of %d bytes: %v", len(rows), a.Rows.Len(), err)
		}
		rows = append(rows, piece[:n]...)
	}
	a.Rows, a.Body = nil, append(rows, a.Body...)
	return a
}

// ask compares n random reads of every kind with the model.
func (w *harness) ask(r *rand.Rand, m *model, n int) {
	w.t.Helper()
	ctx := context.Background()
	v, err := w.s.View()
	if err != nil {
		w.t.Fatal(err)
	}
	defer v.Close()
	for range n {
		q := randomRange(r, m.revision)
		want, wantErr := m.answer(q, m.revision)
		switch r.Intn(4) {
		case 3: // mvcc.V10
			if !inKeyOrder(&q) {
				continue
			}
			a, err := v.Measure(ctx, q)
			same(w.t, q, inPieces(w.t, a, func() int { return 1 + r.Intn(1<<r.Intn(10)) }), err, want, wantErr)
		case 0:
			a, err := w.s.Range(ctx, q)
			same(w.t, q, a, err, want, wantErr)
		case 1:
			a, err := v.Range(ctx, q)
			same(w.t, q, a, err, want, wantErr)
		default:
			if !q.KeyOrder() || q.Filtered() {
				continue // the server refuses such a stream
			}
			got := &etcdserverpb.RangeResponse{}
			last := false
			err := v.RangeStream(ctx, q, 64, func(a Answer) error {
				defer a.Release()
				if last {
					w.t.Fatalf("%+v: a chunk after the last", q)
				}
				last = a.Revision != 0
				c := decodeAnswer(w.t, a)
				got.Kvs = append(got.Kvs, c.Kvs...)
				got.Count, got.More = c.Count, c.More
				return nil
			})
			if !errors.Is(err, wantErr) {
				w.t.Fatalf("%+v: error %v, want %v", q, err, wantErr)
			}
			if err == nil && (!last || !proto.Equal(got, want)) {
				w.t.Fatalf("stream %+v:\nhave %v\nwant %v", q, got, want)
			}
		}
	}
}

// RangeStream is View.RangeStream at the published revision.
func (s *Store) RangeStream(ctx context.Context, r command.Range, chunkBytes int, send func(Answer) error) error {
	v, err := s.View()
	if err != nil {
		return err
	}
	defer v.Close()
	return v.RangeStream(ctx, r, chunkBytes, send)
}
