package mvcc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// fullFS has no space for the tables of a removal while full is true.
type fullFS struct {
	vfs.FS
	full bool
}

func (fs *fullFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if fs.full && strings.HasSuffix(name, ".dbtmp") {
		return nil, syscall.ENOSPC
	}
	return fs.FS.Create(name, c)
}

// Prune keeps the versions that a read at or above the compacted revision needs, and writes that
// happen at the same time. That holds for keys with few and with very many versions. If the disk is
// full, it changes nothing.
func TestPrune(t *testing.T) {
	fs := &fullFS{FS: vfs.NewMem()}
	w := newHarness(t, fs, Options{RewriteVersions: 1})
	for i := range 4000 {
		w.put(fmt.Sprint("k", i%7), fmt.Sprint(i))
		w.put(fmt.Sprint("rare", i%1000), fmt.Sprint(i))
		w.put("k", fmt.Sprint(i)) // a prefix of other keys
	}
	w.do(func(wr *Writer) { wr.DeleteRange(command.NewInterval([]byte("k3"), nil), DeleteOptions{}) })
	target := w.s.Revision()
	w.put("k1", "later")
	w.compact(target)
	fs.full = true
	versions := w.s.Counts().Versions
	if done, err := w.s.Prune(context.Background(), nil); done || !errors.Is(err, ErrNotPruned) || w.s.Counts().Versions != versions {
		t.Errorf("without room: done is %v, %v, and of %d versions there are %d", done, err, versions, w.s.Counts().Versions)
	}
	w.check()
	fs.full = false
	stopped, stop := context.WithCancel(context.Background())
	if _, err := w.s.Prune(stopped, stop); !errors.Is(err, context.Canceled) || w.s.Counts().Versions != versions {
		t.Errorf("stopped: %v, and of %d versions there are %d", err, versions, w.s.Counts().Versions)
	}
	rests := 0
	done := w.prune(func() {
		w.put("k2", "meanwhile")
		rests++
	})
	if !done || w.s.DeletedRevision() != target {
		t.Errorf("done is %v, deleted up to %d of %d", done, w.s.DeletedRevision(), target)
	}
	if got := w.s.Counts().Versions; got != 1007+1+int64(rests) { // 1008 keys, one of them deleted
		t.Errorf("%d versions are left after %d rests", got, rests)
	}
	w.check()
	for key, want := range map[string]string{"k": "3999", "k0": "3997", "k1": "later", "k2": "meanwhile", "rare999": "3999"} {
		if got := w.value(key); got != want {
			t.Errorf("%s is %q, want %q", key, got, want)
		}
	}
}

// Kubernetes compacts to the revision that was current at its last compaction. Prune takes that
// work, but does not read all versions for a few changes.
func TestPruneTakesCompactionsThatLagByAnInterval(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{RewriteVersions: 1})
	interval := func() {
		for i := range 300 {
			w.put(fmt.Sprint("lease", i%100), "renewed")
		}
	}
	interval()
	for round := range 3 {
		last := w.s.Revision()
		interval()
		w.compact(last)
		if done, err := w.s.Prune(t.Context(), nil); !done || err != nil || w.s.Counts().Versions != 400 {
			t.Fatalf("round %d: done is %v, %v, with %d versions left", round, done, err, w.s.Counts().Versions)
		}
		w.check()
	}
	w.compact(w.s.Compacted() + 20)
	if done, err := w.s.Prune(t.Context(), nil); done || err != nil {
		t.Errorf("for 20 changes: done is %v, %v", done, err)
	}
}

// A revision may have many changes. Prune takes them as it takes single ones, and deletes exactly the 'o' records of
// the versions that go, also where it changes its iterators.
func TestPruneTakesTransactions(t *testing.T) {
	w := newHarness(t, vfs.NewMem(), Options{RewriteVersions: 1})
	const keys, together = pruneIterVersions, 100
	load := func() {
		for first := 0; first < keys; first += together {
			w.do(func(wr *Writer) {
				wr.KeepOrder()
				for i := first; i < first+together; i++ {
					wr.Put(fmt.Appendf(nil, "k%05d", i), nil, 0)
				}
			})
		}
	}
	load()
	for round := range 2 { // the second round meets the deletions of the first
		load()
		w.compact(w.s.Revision())
		if done, err := w.s.Prune(t.Context(), nil); !done || err != nil || w.s.Counts().Versions != keys {
			t.Fatalf("round %d: done is %v, %v, with %d versions left", round, done, err, w.s.Counts().Versions)
		}
		records := 0
		lower, upper := store.FamilyBounds(store.FamilyOrder)
		err := w.db.Visit(lower, upper, func(key, _ []byte) error {
			records++
			_, found, err := store.Get(w.db, toggleOrderKey(bytes.Clone(key)), "read a version")
			if !found {
				t.Fatalf("round %d: the record %q has no version: %v", round, key, err)
			}
			return nil
		})
		if want := keys - keys/together; records != want || err != nil { // the first change of a revision has none
			t.Fatalf("round %d: %d records are left, not %d: %v", round, records, want, err)
		}
	}
}
