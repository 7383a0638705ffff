package store

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A Removal takes effect atomically, and readers that opened the store before still see everything.
// A Removal that is not committed leaves nothing behind.
func TestRemoval(t *testing.T) {
	fs := vfs.NewMem()
	if err := Create(fs, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	db := testOpen(t, fs, Options{})
	key := func(name string) []byte { return AppendKey(nil, FamilyVersion, name) }
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		if err := db.Set(key(name), []byte(name), pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Flush(); err != nil {
		t.Fatal(err)
	}
	_ = db.Merge(context.Background())
	names := func(r Reader) string {
		t.Helper()
		it, err := r.NewIter(FamilyOptions(FamilyVersion))
		if err != nil {
			t.Fatal(err)
		}
		defer it.Close()
		var found strings.Builder
		for ok := it.First(); ok; ok = it.Next() {
			found.Write(it.Value())
		}
		return found.String()
	}
	before := db.NewSnapshot()
	remove := func(commit bool) {
		t.Helper()
		r := db.NewRemoval()
		err := errors.Join(r.Delete(key("a")), r.DeleteRange(key("c"), key("e")), r.Set(AppendKey(nil, FamilyLease, "x"), []byte("x")))
		if commit {
			err = errors.Join(err, r.Commit(context.Background()))
		}
		if r.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if remove(false); names(db) != "abcde" {
		t.Errorf("without a commit %q are left", names(db))
	}
	if remove(true); names(db) != "be" || names(before) != "abcde" {
		t.Errorf("%q are left, and who looked before sees %q", names(db), names(before))
	}
	if value, closer, err := db.Get(AppendKey(nil, FamilyLease, "x")); err != nil || string(value) != "x" {
		t.Errorf("what was set is %q, %v", value, err)
	} else {
		closer.Close()
	}
	if err := errors.Join(before.Close(), db.Flush()); err != nil {
		t.Fatal(err)
	}
	if names(db) != "be" {
		t.Errorf("after a flush %q are left", names(db))
	}
	if left := leftovers(t, fs); len(left) > 0 {
		t.Errorf("%q are left over", left)
	}
	// A power cut in the middle leaves tables that belong to no store.
	r := db.NewRemoval()
	if err := errors.Join(r.Delete(key("b")), r.finish(), db.Close(false)); err != nil {
		t.Fatal(err)
	}
	if len(leftovers(t, fs)) != 1 {
		t.Fatalf("the table of a removal is not among %q", leftovers(t, fs))
	}
	db = testOpen(t, fs, Options{})
	if left := leftovers(t, fs); len(left) > 0 || names(db) != "be" {
		t.Errorf("after opening %q are left over, and the store holds %q", left, names(db))
	}
}

// leftovers returns the files in the store's directory that only a Removal creates.
func leftovers(t *testing.T, fs vfs.FS) []string {
	t.Helper()
	files, err := fs.List("data/store")
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(files, func(name string) bool { return !strings.HasSuffix(name, ".dbtmp") })
}

// A Removal is never durable before what was committed earlier, even if it concerns other records
// (store.S3).
func TestRemovalKeepsItsPlace(t *testing.T) {
	fs := vfs.NewCrashableMem()
	if err := Create(fs, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	db := testOpen(t, fs, Options{})
	key := AppendKey(nil, FamilyVersion, "k")
	if err := errors.Join(db.Set(key, nil, pebble.NoSync), db.Flush(), apply(db, 7)); err != nil {
		t.Fatal(err)
	}
	r := db.NewRemoval()
	defer r.Close()
	if err := errors.Join(r.Delete(key), r.Commit(context.Background())); err != nil {
		t.Fatal(err)
	}
	cut := fs.CrashClone(vfs.CrashCloneCfg{})
	for _, c := range []struct {
		name string
		fs   *vfs.MemFS
	}{{"a power cut", cut}, {"a flush", fs}} {
		if c.fs == fs {
			if err := errors.Join(db.Flush(), db.Close(false)); err != nil {
				t.Fatal(err)
			}
		}
		after := testOpen(t, c.fs, Options{})
		a, err := after.Applied()
		if err != nil {
			t.Fatal(err)
		}
		_, closer, err := after.Get(key)
		if err == nil {
			closer.Close()
		}
		if removed := errors.Is(err, pebble.ErrNotFound); removed && a.Position.Index != 7 {
			t.Errorf("after %s the record is gone, but the store stands at %v", c.name, a.Position)
		} else if c.fs == fs && !removed {
			t.Errorf("after %s the record is there: %v", c.name, err)
		}
	}
}
