package mvcc

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// A compaction deletes the 'o' records of the versions that have one, and writes nothing for the
// others. Otherwise everybody who looks for such records would have to step over its deletions.
func TestCompactionDeletesOnlyOrderThatExists(t *testing.T) {
	t.Run("step by step", func(t *testing.T) { deletesOnlyOrderThatExists(t, (*harness).deleteAll) })
	t.Run("by tables", func(t *testing.T) { deletesOnlyOrderThatExists(t, func(w *harness) { w.prune(nil) }) })
}

func deletesOnlyOrderThatExists(t *testing.T, deleteAll func(*harness)) {
	w := newHarness(t, vfs.NewMem(), Options{})
	// A merge would drop the deletions before they are counted.
	w.close(false)
	w.store.ManualCompactions = true
	w.open()
	const keys, rounds = 10, 30
	w.do(func(wr *Writer) {
		wr.KeepOrder()
		for i := range keys {
			wr.Put(fmt.Appendf(nil, "k%d", i), []byte("together"), 0)
		}
	})
	for n := range rounds {
		for i := range keys {
			w.put(fmt.Sprint("k", i), fmt.Sprint(n))
		}
	}
	if err := w.db.Flush(); err != nil {
		t.Fatal(err)
	}
	w.compact(w.s.Revision())
	deleteAll(w)
	if err := w.db.Flush(); err != nil {
		t.Fatal(err)
	}
	levels, err := w.db.SSTables(pebble.WithProperties())
	if err != nil {
		t.Fatal(err)
	}
	deletions, ranges := 0, 0
	for _, level := range levels {
		for _, table := range level {
			if table.Smallest.UserKey[0] == store.FamilyMeta && table.Largest.UserKey[0] == store.FamilyMeta {
				continue // the mark of a store.Removal
			}
			deletions += int(table.Properties.NumDeletions)
			ranges += int(table.Properties.NumRangeDeletions)
		}
	}
	// The first of the changes that were made together has no 'o' record.
	if want := keys*rounds + keys - 1; deletions-ranges != want {
		t.Errorf("the store has %d deletions of single records, not %d", deletions-ranges, want)
	}
}

// Rewrite deletes the 'o' records together with their versions. Otherwise a crash could leave records that no later
// step would find, and their disk space would stay taken.
func TestCrashDuringRewriteLeavesNoOrder(t *testing.T) {
	disk := vfs.NewCrashableMem()
	w := newHarness(t, disk, Options{RewriteVersions: 1})
	const keys, kept = 2500, 20
	w.do(func(wr *Writer) {
		wr.KeepOrder()
		for i := range keys {
			wr.Put(fmt.Appendf(nil, "k%04d", i), nil, 0)
		}
	})
	w.do(func(wr *Writer) {
		wr.DeleteRange(command.NewInterval(fmt.Appendf(nil, "k%04d", kept), []byte("l")), DeleteOptions{})
	})
	w.compact(w.s.Revision())
	// An older release has left this record.
	if err := w.db.Set(appendOrderKey(nil, []byte("gone"), 2), appendSub(nil, 1), pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	var crashes []*vfs.MemFS
	crash := func() {
		if err := w.db.Flush(); err != nil {
			t.Fatal(err)
		}
		crashes = append(crashes, disk.CrashClone(vfs.CrashCloneCfg{}))
	}
	if done, err := w.s.Rewrite(crash, func() (func(), error) { return crash, nil }); !done || err != nil {
		t.Fatalf("done is %v: %v", done, err)
	}
	for i, crashed := range crashes {
		after := &harness{t: t, fs: crashed, options: w.options}
		after.open()
		after.rewrite(func() {})
		records := 0
		lower, upper := store.FamilyBounds(store.FamilyOrder)
		err := after.db.Visit(lower, upper, func(_, _ []byte) error { records++; return nil })
		if want := kept - 1; records != want || err != nil { // the first change of a revision has no record
			t.Errorf("crash %d of %d leaves %d records instead of %d: %v", i+1, len(crashes), records, want, err)
		}
		after.close(false)
	}
}
