package mvcc

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// similar returns a value that has most of its text in common with others.
func similar(r *rand.Rand) []byte {
	var b strings.Builder
	for line := range 4 + r.IntN(60) {
		fmt.Fprintf(&b, "container %d of the checkout service runs registry.example.com/platform/checkout since %d on node worker-%08x\n", line, r.IntN(1e6), r.Uint32())
	}
	return []byte(b.String())
}

// twins are two stores with the same changes. One of them packs its rows.
type twins struct {
	t      *testing.T
	r      *rand.Rand
	worlds [2]*harness
}

func newTwins(t *testing.T, o Options) *twins {
	w := &twins{t: t, r: rand.New(rand.NewPCG(1, 2))}
	for i := range w.worlds {
		w.worlds[i] = newHarness(t, vfs.NewMem(), o)
	}
	return w
}

// do runs one command in both stores, and compares the events.
func (w *twins) do(write func(*Writer)) {
	w.t.Helper()
	var changes [2]Changes
	for i, world := range w.worlds {
		changes[i] = world.do(func(wr *Writer) {
			if wr.KeepOrder(); i == 1 {
				wr.Pack()
			}
			wr.WantPrevKV()
			write(wr)
		})
	}
	if !reflect.DeepEqual(changes[0], changes[1]) {
		w.t.Fatalf("the events differ:\n%v\n%v", changes[0], changes[1])
	}
}

// same calls read for both stores, and compares the results.
func (w *twins) same(what string, read func(*harness) (any, error)) {
	w.t.Helper()
	plain, err := read(w.worlds[0])
	if err != nil {
		w.t.Fatalf("%s: %v", what, err)
	}
	packed, err := read(w.worlds[1])
	if err != nil {
		w.t.Fatalf("%s of packed rows: %v", what, err)
	}
	if !reflect.DeepEqual(plain, packed) {
		w.t.Fatalf("%s of packed rows differs:\n%.2000v\nwant\n%.2000v", what, packed, plain)
	}
}

func (w *twins) key() []byte { return fmt.Appendf(nil, "/registry/pods/%d", w.r.IntN(60)) }

// change changes one or more keys.
func (w *twins) change() {
	type put struct {
		key, value []byte
		lease      ident.LeaseID
	}
	var puts []put
	for range 1 + w.r.IntN(6) {
		p := put{key: w.key(), value: similar(w.r), lease: ident.LeaseID(w.r.IntN(3))}
		if w.r.IntN(5) == 0 {
			p.value = p.value[:w.r.IntN(100)]
		}
		puts = append(puts, p)
	}
	remove := w.r.IntN(6) == 0
	again := w.r.IntN(6) == 0
	w.do(func(wr *Writer) {
		for _, p := range puts {
			wr.Get(p.key)
			wr.Put(p.key, p.value, p.lease)
		}
		if remove {
			wr.DeleteRange(command.Interval{Shape: command.Point, Start: puts[0].key}, DeleteOptions{})
		}
		if again {
			wr.Put(puts[0].key, puts[len(puts)-1].value, 0)
		}
	})
}

// compare reads both stores in every way.
func (w *twins) compare() {
	ctx := w.t.Context()
	revision, compacted := w.worlds[0].s.Revision(), max(w.worlds[0].s.Compacted(), 0)
	at := compacted + ident.Revision(w.r.IntN(int(revision-compacted)+1))
	key := w.key()
	ranges := []command.Range{
		{Interval: everything},
		{Interval: everything, Revision: at},
		{Interval: everything, KeysOnly: true},
		{Interval: everything, KeysOnly: true, Target: command.TargetValue},
		{Interval: everything, Limit: 7, Target: command.TargetValue, Order: command.OrderDescend},
		{Interval: everything, Limit: 7, Target: command.TargetMod},
		{Interval: everything, Order: command.OrderDescend, Limit: 5},
		{Interval: everything, MinCreate: at},
		{Interval: everything, CountOnly: true},
		{Interval: command.Interval{Shape: command.Point, Start: key}},
		{Interval: command.Interval{Shape: command.Point, Start: key}, Revision: at},
		{Interval: command.Interval{Shape: command.Point, Start: key}, KeysOnly: true},
	}
	for _, r := range ranges {
		w.same(fmt.Sprintf("range %+v", r), func(world *harness) (any, error) {
			a, err := world.s.Range(ctx, r)
			defer a.Release()
			return bytes.Clone(a.Body), err
		})
	}
	w.same("a stream", func(world *harness) (any, error) {
		var all []byte
		err := world.s.RangeStream(ctx, command.Range{Interval: everything}, 20_000, func(a Answer) error {
			all = append(all, a.Body...)
			a.Recycle()
			return nil
		})
		return all, err
	})
	w.same("HashKV", func(world *harness) (any, error) {
		hash, _, _, err := world.s.HashKV(ctx, at)
		return hash, err
	})
	w.same("etcd's hash", func(world *harness) (any, error) { return world.s.EtcdHash(ctx, at, 0) })
	w.same("the history", func(world *harness) (any, error) {
		v, err := world.s.View()
		if err != nil {
			return nil, err
		}
		defer v.Close()
		events, to, err := v.History(ctx, HistoryQuery{From: at, MaxChanges: 50, MaxBytes: 40_000, Want: func(ident.Revision, bool, []byte) Wanted { return WantPrevKV }})
		return fmt.Sprint(events, to), err
	})
	w.same("the versions", func(world *harness) (any, error) { return world.versions(ctx, at) })
	for i, world := range w.worlds {
		if err := world.s.Check(ctx, func(problem string) { w.t.Errorf("store %d: %s", i, problem) }); err != nil {
			w.t.Fatal(err)
		}
	}
}

// versions prints the versions of keys as the archive, backups and exports read them.
func (w *harness) versions(ctx context.Context, at ident.Revision) (string, error) {
	var out strings.Builder
	v, err := w.s.View()
	if err != nil {
		return "", err
	}
	defer v.Close()
	print := func(key []byte, rev ident.Revision, row []byte) error {
		fmt.Fprintf(&out, "%q %d %d %s\n", key, rev, len(row), row)
		return nil
	}
	if err := LatestVersions(ctx, v.Snapshot(), at, print); err != nil {
		return "", err
	}
	if HasHistory(v.Snapshot(), at) == nil {
		if err := NewVersions(ctx, v.Snapshot(), at, v.Revision(), print); err != nil {
			return "", err
		}
		err := ChangedSince(ctx, v.Snapshot(), at, v.Revision(), func(key, value []byte) error { return print(key, 0, value) })
		if err != nil {
			return "", err
		}
	}
	err = v.EachVersion(ctx, func(row Row, sub uint32) error { return print(row.Key(), ident.Revision(sub), row.Encoded) })
	if err != nil {
		return "", err
	}
	err = v.EachChange(ctx, func(c Change) error { return print(c.Key, c.Revision, c.Row.Encoded) })
	return out.String(), err
}

// packedRows returns how many rows are packed, and how many are not.
func (w *harness) packedRows() (packed, plain int) {
	w.t.Helper()
	it, err := w.db.NewIter(store.FamilyOptions(store.FamilyVersion))
	if err != nil {
		w.t.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if value, err := it.ValueAndErr(); err != nil {
			w.t.Fatal(err)
		} else if value[0] == packedRow && len(value) != tombstoneLen {
			packed++
		} else {
			plain++
		}
	}
	return packed, plain
}

// Nobody can tell from the outside whether a store packs its rows.
func TestPackedRowsReadLikePlainOnes(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	for _, o := range []Options{
		{StepChanges: 10, IndexSearches: 20},
		{StepChanges: 10, PendingRows: 3, EventBytes: 10_000, RowCacheBytes: -1, Budgets: NewBudgets(64 << 20)},
	} {
		w := newTwins(t, o)
		for step := range 400 {
			w.change()
			if step%40 != 39 {
				continue
			}
			w.compare()
			for _, world := range w.worlds {
				if world.s.NeedsIndexing() {
					if _, _, err := world.s.IndexKeys(func() error { return nil }); err != nil {
						t.Fatal(err)
					}
				}
			}
			if step%80 == 79 {
				to := w.worlds[0].s.Revision() - 30
				for _, world := range w.worlds {
					world.compact(to)
					world.deleteAll()
				}
				w.compare()
			}
			if step%160 == 159 {
				for _, world := range w.worlds {
					world.close(true)
					world.open()
				}
				w.compare()
			}
		}
		if packed, plain := w.worlds[1].packedRows(); packed < plain {
			t.Errorf("%d rows are packed and %d are not", packed, plain)
		}
		if packed, _ := w.worlds[0].packedRows(); packed > 0 {
			t.Errorf("%d rows are packed without a call of Pack", packed)
		}
	}
}

// A command that was interrupted is undone, also if its rows are packed.
func TestUndoPackedRows(t *testing.T) {
	w := newTwins(t, Options{})
	for range 30 {
		w.change()
	}
	to := w.worlds[0].s.Revision()
	before := w.worlds[1].state()
	w.change()
	told := [2]string{}
	for i, world := range w.worlds {
		err := Undo(world.db, to, func(_ *pebble.Batch, key []byte, gone, back Row) error {
			told[i] += fmt.Sprintf("%q %q %q\n", key, gone.Encoded, back.Encoded)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if told[0] != told[1] || told[0] == "" {
		t.Errorf("undone:\n%s\nwant:\n%s", told[1], told[0])
	}
	if after := w.worlds[1].state(); after != before {
		t.Errorf("after the undo the store has\n%s\nwant\n%s", after, before)
	}
}

// state prints all versions.
func (w *harness) state() string {
	return w.records(func(key []byte) bool { return key[0] == store.FamilyVersion })
}

// A row can be read only with its dictionary. Without it, and if a part of the row is missing, a
// read fails.
func TestDamagedPackedRow(t *testing.T) {
	w := newTwins(t, Options{})
	for range 30 {
		w.change()
	}
	it, err := w.worlds[1].db.NewIter(store.FamilyOptions(store.FamilyVersion))
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	checked := 0
	for ok := it.First(); ok && checked < 5; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			t.Fatal(err)
		}
		if !isPacked(value) {
			continue
		}
		checked++
		if text := DescribeRow(it.Key(), value); !strings.Contains(text, "of the checkout service runs") {
			t.Errorf("an inspection shows %.300s", text)
		}
		value = bytes.Clone(value)
		for cut := packedHead; cut < len(value); cut++ {
			if row, err := appendUnpacked(nil, value[:cut]); err == nil {
				t.Fatalf("%d of %d bytes are read as %q", cut, len(value), row)
			}
		}
		value[1]++
		if row, err := appendUnpacked(nil, value); err == nil {
			t.Fatalf("a row without its dictionary is read as %q", row)
		}
	}
	if checked == 0 {
		t.Fatal("no row is packed")
	}
}
