package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// badReads is a file system on which one read of a table fails, or returns a wrong byte.
type badReads struct {
	vfs.FS
	flip bool
	left atomic.Int64 // the read that brings it to 0 is the bad one
}

func (fs *badReads) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return badReadsFile{f, fs}, nil
}

type badReadsFile struct {
	vfs.File
	fs *badReads
}

func (f badReadsFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	if f.fs.left.Add(-1) != 0 {
		return n, err
	}
	if !f.fs.flip {
		return 0, syscall.EIO
	}
	p[0] ^= 1
	return n, err
}

// storeWithRangeDeletions returns a closed store, and the newest version of each of its keys. A lower level has 40
// keys. A table above it deletes ranges of them, and has several new versions of most keys within these ranges.
func storeWithRangeDeletions(t *testing.T) (_ *vfs.MemFS, newest []string) {
	fs, random := vfs.NewCrashableMem(), rand.NewChaCha8([32]byte{})
	if err := Create(fs, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	db := openWithoutMerges(t, fs)
	var err error
	name := func(i int) string { return fmt.Sprintf("%02d", i) }
	for i := range 40 {
		err = errors.Join(err, db.Set(versionKey(name(i), 1), nil, pebble.NoSync))
	}
	err = errors.Join(err, db.Flush(), db.Compact(t.Context(), []byte{0}, []byte{0xff, 0}, false))
	for i := range 40 {
		switch i % 10 {
		case 0:
			from, to := AppendKey(nil, FamilyVersion, name(i)), AppendKey(nil, FamilyVersion, name(i+9))
			err = errors.Join(err, db.engine.DeleteRange(from, to, pebble.NoSync))
		case 5: // stays deleted
		case 9:
			newest = append(newest, string(versionKey(name(i), 1)))
		default:
			for revision := range uint64(5) {
				value := make([]byte, 1000)
				_, _ = random.Read(value)
				err = errors.Join(err, db.Set(versionKey(name(i), 2+revision), value, pebble.NoSync))
			}
			newest = append(newest, string(versionKey(name(i), 6)))
		}
	}
	if err := errors.Join(err, db.Flush(), db.Close(true)); err != nil {
		t.Fatal(err)
	}
	return fs, newest
}

func openWithoutMerges(t *testing.T, fs vfs.FS) *DB {
	t.Helper()
	db, err := Open(fs, "data/store", testIdentity, Options{ManualCompactions: true, InlineVersions: true})
	if err != nil {
		t.Fatal(err)
	}
	return db
}

// listNewest returns the keys that a scan with next yields, and the error that has ended it.
func listNewest(t *testing.T, db *DB, next func(*pebble.Iterator) bool) ([]string, error) {
	it, err := db.NewIter(FamilyOptions(FamilyVersion))
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	var got []string
	for ok := it.First(); ok; ok = next(it) {
		got = append(got, string(it.Key()))
	}
	return got, it.Error()
}

// Whichever read of a scan goes wrong, NextPrefix skips no key. Pebble's own method does.
func TestNextPrefixWithFailedReads(t *testing.T) {
	race := debug.BuildSetting{Key: "-race", Value: "true"}
	if build, ok := debug.ReadBuildInfo(); ok && slices.Contains(build.Settings, race) {
		t.Skip("by design: with the race detector, an assertion of Pebble panics at the bug that this test provokes")
	}
	disk, want := storeWithRangeDeletions(t)
	// A memtable has a key within each range. The scan returns it before it meets the error that Pebble has put off.
	var recent [][]byte
	for _, name := range []string{"08+", "18+", "28+", "38+"} {
		recent = append(recent, versionKey(name, 7))
		want = append(want, string(versionKey(name, 7)))
	}
	slices.Sort(want)
	wrongLists := func(flip bool, next func(*pebble.Iterator) bool) (wrong int) {
		for n, reached := int64(1), true; reached; n++ {
			fs := &badReads{FS: disk.CrashClone(vfs.CrashCloneCfg{}), flip: flip}
			db := openWithoutMerges(t, fs)
			for _, key := range recent {
				if err := db.Set(key, nil, pebble.NoSync); err != nil {
					t.Fatal(err)
				}
			}
			fs.left.Store(n)
			// A later error does not excuse a wrong key, because a list with a limit never gets that far.
			got, err := listNewest(t, db, next)
			if !slices.Equal(got, want[:min(len(got), len(want))]) || err == nil && len(got) != len(want) {
				wrong++
			}
			reached = fs.left.Swap(0) <= 0
			_ = db.Close(false) // damage has failed the store
		}
		return wrong
	}
	for _, flip := range []bool{false, true} {
		if wrong := wrongLists(flip, NextPrefix); wrong > 0 {
			t.Errorf("flip=%v: %d lists are wrong", flip, wrong)
		}
		if wrongLists(flip, (*pebble.Iterator).NextPrefix) == 0 {
			t.Errorf("flip=%v: Pebble's own NextPrefix is right; if Pebble has the fix, remove ours", flip)
		}
	}
}

// Pebble v2.1.7 ignores the result of adding a range deletion to a table (its commit b9e7e40ef). Whichever operation
// on a table fails during a merge, no deleted key comes back.
func TestRangeDeletionsWithFailedMerges(t *testing.T) {
	disk, before := storeWithRangeDeletions(t)
	for n, reached := int64(1), true; reached; n++ {
		var left atomic.Int64
		fs := disk.CrashClone(vfs.CrashCloneCfg{})
		db := openWithoutMerges(t, errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if strings.HasSuffix(op.Path, ".sst") && left.Add(-1) == 0 {
				return syscall.EIO
			}
			return nil
		})))
		// The snapshot makes the merge keep the deleted keys, and so write their range deletions too.
		snapshot, b := db.NewSnapshot(), db.NewBatch()
		var want []string
		var err error
		for pair := range slices.Chunk(before, 2) {
			err = errors.Join(err, b.DeleteRange([]byte(pair[0]), []byte(pair[1])[:Split([]byte(pair[1]))], nil))
			want = append(want, pair[1])
		}
		if err := errors.Join(err, b.Commit(pebble.NoSync), b.Close(), db.Flush()); err != nil {
			t.Fatal(err)
		}
		left.Store(n)
		err = db.Compact(t.Context(), []byte{0}, []byte{0xff, 0}, false)
		if reached = left.Swap(0) <= 0; !reached && (err != nil || n == 1) {
			t.Fatalf("the merge without a fault made fewer than %d operations, and gave %v", n, err)
		}
		_, _ = snapshot.Close(), db.Close(false) // the fault has failed the store
		db = openWithoutMerges(t, fs)
		if got, err := listNewest(t, db, NextPrefix); err != nil || !slices.Equal(got, want) {
			t.Errorf("after a failure of operation %d the keys are %q, %v", n, got, err)
		}
		if err := db.Close(false); err != nil {
			t.Fatal(err)
		}
	}
}
