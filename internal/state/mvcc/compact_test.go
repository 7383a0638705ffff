package mvcc

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// A reader chooses its revision, and then a write, a compaction and all of its deleting happen
// before it reads. It never misses versions unnoticed: a read of the latest revision starts again,
// a read of the old revision is refused, and a view gets the new revision (mvcc.V4).
func TestCompactionOvertakesReader(t *testing.T) {
	for _, explicit := range []ident.Revision{0, 2} {
		w := newHarness(t, vfs.NewMem(), Options{RowCacheBytes: -1})
		w.put("k", "old")
		overtake := func() {
			w.s.hooks.revisionChosen = nil
			w.put("k", "new")
			w.compact(w.s.Revision())
			w.deleteAll()
		}
		w.s.hooks.revisionChosen = overtake
		a, err := w.s.Range(context.Background(), command.Range{Interval: everything, Revision: explicit})
		if explicit != 0 {
			if !errors.Is(err, ErrCompacted) {
				t.Errorf("a read at revision 2: %d keys, %v", a.Kvs, err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if r := decodeAnswer(t, a); a.Revision != 3 || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != "new" {
			t.Errorf("a read of the latest finds %v at %d", r.Kvs, a.Revision)
		}
		w.s.hooks.revisionChosen = func() {
			w.s.hooks.revisionChosen = nil
			w.put("k", "newer")
			w.compact(w.s.Revision())
			w.deleteAll()
		}
		v, err := w.s.View()
		if err != nil {
			t.Fatal(err)
		}
		if row, ok := v.Reader(context.Background()).Get([]byte("k")); v.Revision() != 4 || !ok || string(row.Value()) != "newer" {
			t.Errorf("a view of %d finds %q, %v", v.Revision(), row.Value(), ok)
		}
		if err := v.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// The changes of the compacted revision itself stay until the next compaction, because a watch may
// start there. So does every version that a read at that revision needs. The history below is
// deleted.
func TestCompactedRevisionKeepsItsHistory(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{StepChanges: 1})
	for _, v := range []string{"2", "3", "4", "5"} {
		w.put("k", v)
	}
	oldest := func() ident.Revision {
		v, err := w.s.View()
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		first := ident.Revision(0)
		if err := walkHistory(context.Background(), v.snapshot, 0, v.revision, func(at historyPos, _ []byte) error {
			if first == 0 {
				first = at.revision
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		return first
	}
	for _, c := range []ident.Revision{0, 3, 4} {
		w.compact(c)
		if w.s.DeletedRevision() == c {
			t.Errorf("the deleting for %d is said to be finished before it began", c)
		}
		w.deleteAll()
		if w.s.DeletedRevision() != c || w.s.Counts().Versions != int64(5-max(c, 2)+1) {
			t.Errorf("after compacting %d: deleted to %d, %+v", c, w.s.DeletedRevision(), w.s.Counts())
		}
		if got := oldest(); got != max(c, 2) {
			t.Errorf("the history begins at %d after compacting %d", got, c)
		}
		w.check()
	}
	w.do(func(wr *Writer) {
		for _, c := range []ident.Revision{-1, 0, 4} {
			if err := wr.Compact(c); !errors.Is(err, ErrCompacted) {
				t.Errorf("compact %d: %v", c, err)
			}
		}
		if err := wr.Compact(6); !errors.Is(err, ErrFutureRevision) {
			t.Errorf("compact 6: %v", err)
		}
	})
}

// Retain preserves history over compactions. ChangedSince then returns each change once, with
// the versions that still exist. When too much has changed, the history is deleted and ChangedSince
// says so.
func TestKeptHistory(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{StepChanges: 3})
	for _, v := range []string{"2", "3", "4", "5"} {
		w.put("k", v)
	}
	w.s.Retain(ForBackups, 3)
	w.put("other", "6")
	w.compact(5)
	w.deleteAll()
	w.check()
	changed := func(since ident.Revision) (history, versions int, err error) {
		v, err := w.s.View()
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		err = ChangedSince(context.Background(), v.Snapshot(), since, v.Revision(), func(key, _ []byte) error {
			if key[0] == store.FamilyHistory {
				history++
			} else {
				versions++
			}
			return nil
		})
		return history, versions, err
	}
	if h, v, err := changed(3); h != 3 || v != 2 || err != nil {
		t.Errorf("%d changes with %d versions, %v", h, v, err)
	}
	if h, _, err := changed(2); h != 0 || !errors.Is(err, ErrHistoryGone) {
		t.Errorf("from before what is kept: %d changes, %v", h, err)
	}
	if h, v, err := changed(6); h != 0 || v != 0 || err != nil {
		t.Errorf("nothing has changed: %d, %d, %v", h, v, err)
	}
	// Of the two kept revisions the older one is too far back, and the next compaction deletes its
	// history.
	for _, c := range []struct{ target, want ident.Revision }{{5, 4}, {3 + minRetainedRevisions, 4}, {4 + minRetainedRevisions, 101}, {101 + minRetainedRevisions, 101 + minRetainedRevisions}, {2, 2}} {
		w.s.Retain(ForBackups, 3, 100)
		if got := w.s.historyFrom(c.target); got != c.want {
			t.Errorf("a compaction to %d keeps the history from %d, want %d", c.target, got, c.want)
		}
	}
}

// What the archive does not have yet outlives a compaction. Readers notice nothing of it.
func TestKeptVersions(t *testing.T) {
	for _, how := range []string{"steps", "rewrite", "prune"} {
		w := newHarness(t, vfs.NewMem(), Options{StepChanges: 3, RewriteVersions: 1})
		for i := range 40 {
			w.put("k", fmt.Sprint(i))
		}
		w.s.Retain(ForArchive, 20)
		w.compact(35)
		deleting := func() {
			t.Helper()
			var err error
			switch how {
			case "rewrite":
				_, err = w.s.Rewrite(nil, func() (func(), error) { return func() {}, nil })
			case "prune":
				_, err = w.s.prune(context.Background(), nil)
			}
			if err != nil {
				t.Fatal(err)
			}
			w.deleteAll()
			w.check()
		}
		left := func(since ident.Revision) (rows int, whole ident.Revision) {
			t.Helper()
			v, err := w.s.View()
			if err != nil {
				t.Fatal(err)
			}
			defer v.Close()
			err = NewVersions(context.Background(), v.Snapshot(), since, v.Revision(), func([]byte, ident.Revision, []byte) error { rows++; return nil })
			if err != nil && !errors.Is(err, ErrHistoryGone) {
				t.Fatal(err)
			}
			whole, err = CompleteFrom(v.Snapshot())
			if err != nil {
				t.Fatal(err)
			}
			return rows, whole
		}
		deleting()
		if rows, whole := left(20); rows != 21 || whole != 20 {
			t.Errorf("%s: %d versions are left behind revision 20, and all from revision %d on", how, rows, whole)
		}
		w.s.Retain(ForArchive, 0)
		deleting()
		if _, whole := left(35); whole != 35 || w.s.DeletedRevision() != 35 {
			t.Errorf("%s: deleted is up to %d, whole from %d on", how, w.s.DeletedRevision(), whole)
		}
	}
}

// A step deletes in small batches, and other writes may come in between.
func TestWritersGoBetweenBatches(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{})
	for i := range 4 * batchChanges {
		w.put(fmt.Sprint("key", i%10), fmt.Sprint(i))
	}
	w.compact(w.s.Revision())
	rests := 0
	done, err := w.s.CompactStep(func() {
		w.put("beside", fmt.Sprint(rests))
		rests++
	})
	if err != nil || !done || rests < 4 {
		t.Errorf("after %d rests the compaction is done: %v, %v", rests, done, err)
	}
	if got := w.value("beside"); got != fmt.Sprint(rests-1) {
		t.Errorf("what was written beside is %q after %d rests", got, rests)
	}
	if c := w.s.Counts(); c.Versions != 10+int64(rests) {
		t.Errorf("%d versions are left", c.Versions)
	}
	w.check()
}

// After a compaction that made most versions invisible, hardly anything of them is left in the
// tables.
func TestReclaim(t *testing.T) {
	for name, remove := range map[string]func(w *harness){
		"by steps": func(w *harness) { w.deleteAll() },
		"at once": func(w *harness) {
			if done, err := w.s.Prune(t.Context(), nil); !done || err != nil {
				t.Errorf("done is %v, %v", done, err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { testReclaim(t, remove) })
	}
}

func testReclaim(t *testing.T, remove func(w *harness)) {
	w := newHarness(t, vfs.NewMem(), Options{RewriteVersions: 1})
	value := make([]byte, 1000)
	rand.New(rand.NewSource(1)).Read(value)
	for i := range 3000 {
		w.put(fmt.Sprint("k", i%100), string(value))
	}
	size := func() uint64 {
		t.Helper()
		if err := w.db.Flush(); err != nil {
			t.Fatal(err)
		}
		lower, upper := store.FamilyBounds(store.FamilyVersion)
		n, err := w.db.EstimateDiskUsage(lower, upper)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := size()
	w.compact(w.s.Revision())
	remove(w)
	w.reclaim()
	if after := size(); after > before/10 {
		t.Errorf("%d bytes of %d are left for one version in thirty", after, before)
	}
	w.check()
}
