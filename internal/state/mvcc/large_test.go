package mvcc

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/seed"
)

func (w *harness) flushAndIndex() {
	w.t.Helper()
	if _, _, err := w.s.IndexKeys(func() error { return nil }); err != nil {
		w.t.Fatal(err)
	}
	if err := w.db.Flush(); err != nil {
		w.t.Fatal(err)
	}
}

// valueless are requests that return no value.
var valueless = []command.Range{
	{Interval: allKeys, KeysOnly: true},
	{Interval: allKeys, CountOnly: true},
	{Interval: allKeys, KeysOnly: true, MinCreate: 5, Limit: 3, Target: command.TargetVersion, Order: command.OrderDescend},
}

// An operation reads only the large values that it returns, or a few more.
func TestLargeValuesAreNotRead(t *testing.T) {
	var reads atomic.Int64
	w := newHarness(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".blob") {
			reads.Add(1)
		}
		return nil
	})), Options{RowCacheBytes: -1, IndexSearches: 1})
	w.db.UseBlobs()
	for i := range 100 {
		w.do(func(wr *Writer) { wr.Replace(fmt.Append(nil, i), make([]byte, 20_000), ident.LeaseID((i+1)%3)) })
	}
	w.flushAndIndex()
	for _, r := range valueless {
		if a, err := w.s.Range(t.Context(), r); err != nil || a.Count != 100 {
			t.Fatal(a.Count, err)
		}
	}
	w.do(func(wr *Writer) {
		wr.Replace([]byte("1"), nil, 0)
		wr.DeleteRange(command.NewInterval([]byte("2"), nil), DeleteOptions{NoValues: true})
		wr.DeleteRange(allKeys, DeleteOptions{NoValues: true})
	})
	if c := w.s.Counts(); reads.Load() != 0 || c.LiveKeys != 0 || c.LiveBytes != 0 {
		t.Errorf("%d reads of blob files have left %+v", reads.Load(), c)
	}
	v, err := w.s.View()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	events, to, err := v.History(t.Context(), HistoryQuery{From: 2, MaxChanges: 1000, MaxBytes: 410_000, Want: func(ident.Revision, bool, []byte) Wanted { return WantRow }})
	if n := reads.Load(); err != nil || len(events) != 20 || to != 21 || n < 20 || n > 30 {
		t.Errorf("%d events up to revision %d took %d reads: %v", len(events), to, n, err)
	}
}

// A store with blob files and an index gives the same answers and events as one without, at every revision (V8).
func TestLargeRowsReadAlike(t *testing.T) {
	seed := seed.Of(t)
	play := func(o Options) (results []string) {
		w, r := newHarness(t, vfs.NewMem(), o), rand.New(rand.NewPCG(seed, 1))
		if o.IndexBytes == 0 {
			w.db.UseBlobs()
		}
		note := func(a ...any) { results = append(results, fmt.Sprint(a...)) }
		for step := range 200 {
			changes := w.do(func(wr *Writer) {
				if step%3 == 0 {
					wr.WantPrevKV()
				}
				for range 1 + r.IntN(3) {
					key := []byte{byte('a' + r.IntN(12))}
					if r.IntN(4) > 0 {
						prev := wr.Replace(key, make([]byte, r.IntN(3*store.LargeValueBytes)), ident.LeaseID(r.IntN(3)))
						note(prev.Create, prev.Mod, prev.Version, prev.Lease)
						continue
					}
					end, noValues := [][]byte{nil, {key[0] + 3}}[r.IntN(2)], r.IntN(3) > 0
					wr.DeleteRange(command.NewInterval(key, end), DeleteOptions{NoValues: noValues, Prev: func(row Row) {
						note(row.Key(), row.Lease, row.size(), noValues || len(row.Encoded) == int(row.length))
					}})
				}
			})
			for _, e := range changes.Events {
				note(e.Previous, len(e.Before.Encoded) == int(e.Before.length), step%3 == 0 && e.Before.Exists())
			}
			if step%40 == 0 {
				w.s.index.Store(nil) // the next one is filled from the store
			}
			if step%20 == 5 {
				w.flushAndIndex()
			}
			for _, q := range valueless {
				q.Revision = max(0, w.s.Revision()-ident.Revision(r.IntN(5)))
				a, err := w.s.Range(t.Context(), q)
				note(a.Body, err, w.s.Counts())
			}
		}
		w.check()
		return results
	}
	have := play(Options{IndexSearches: 1})
	for i, want := range play(Options{IndexBytes: -1}) {
		if have[i] != want {
			t.Fatalf("seed %d, result %d:\nhave %s\nwant %s", seed, i, have[i], want)
		}
	}
}

// A large row that changes while the index is being filled keeps its newer lease.
func TestIndexingKeepsANewerLease(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{IndexSearches: 1})
	put := func(lease ident.LeaseID) (prev Row) {
		w.do(func(wr *Writer) { prev = wr.Replace([]byte("k"), make([]byte, store.LargeValueBytes), lease) })
		return prev
	}
	put(1)
	w.s.hooks.found = func() { put(2) }
	w.flushAndIndex()
	if prev := put(0); prev.Lease != 2 || prev.Version != 2 {
		t.Errorf("the replaced row has lease %v and version %d", prev.Lease, prev.Version)
	}
}
