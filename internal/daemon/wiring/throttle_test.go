package wiring

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/writeback"
	"holdfast/internal/storage/store"
)

// slowFS is a file system on which every operation takes a millisecond.
type slowFS struct{ vfs.FS }

func (slowFS) Create(string, vfs.DiskWriteCategory) (vfs.File, error) { return slowFile{}, nil }
func (slowFS) Open(string, ...vfs.OpenOption) (vfs.File, error)       { return slowFile{}, nil }
func (slowFS) Remove(string) error                                    { return slow() }
func (slowFS) Stat(string) (vfs.FileInfo, error)                      { return nil, vfs.ErrUnsupported }

type slowFile struct{ vfs.File }

func (slowFile) Write(p []byte) (int, error)           { return len(p), slow() }
func (slowFile) ReadAt(p []byte, _ int64) (int, error) { return len(p), slow() }

func slow() error {
	time.Sleep(time.Millisecond)
	return nil
}

// throttledSlowFS returns a slow file system with rests, for a store with this debt.
func throttledSlowFS(waiting bool, owed store.Debt) throttledFS {
	d := &compactionDebt{writers: throttle.New(), queue: writeback.New(nil)}
	d.setSource(func() store.Debt { return owed })
	if waiting {
		d.writers.Begin()
	}
	return d.throttle(slowFS{}).(throttledFS)
}

// While writers wait, flushes rest as long as they have worked, and compactions and removals longer.
// There are no rests if nobody waits, or if the store is late.
func TestTablesArePaced(t *testing.T) {
	create := func(name string, category vfs.DiskWriteCategory) func(fs throttledFS) func() error {
		return func(fs throttledFS) func() error {
			f, err := fs.Create(name, category)
			return func() error { _, e := f.Write(nil); return errors.Join(err, e) }
		}
	}
	open := func(options ...vfs.OpenOption) func(fs throttledFS) func() error {
		return func(fs throttledFS) func() error {
			f, err := fs.Open("1.sst", options...)
			return func() error { _, e := f.ReadAt(nil, 0); return errors.Join(err, e) }
		}
	}
	remove := func(name string) func(fs throttledFS) func() error {
		return func(fs throttledFS) func() error { return func() error { return fs.Remove(name) } }
	}
	flush := create("1.sst", "pebble-memtable-flush")
	late, much := store.Debt{Memtables: 6}, store.Debt{Obsolete: urgentObsoleteBytes + 1}
	for _, c := range []struct {
		name    string
		waiting bool
		owed    store.Debt
		work    func(fs throttledFS) func() error
		rests   int
	}{
		{"a flush while writers wait", true, store.Debt{}, flush, throttle.Flushes.PauseFactor},
		{"while nobody waits", false, store.Debt{}, flush, 0},
		{"when the store is late", true, late, flush, 0},
		{"another file", true, store.Debt{}, create("MANIFEST-1", ""), 0},
		{"a merge writes", true, store.Debt{}, create("1.sst", store.MergeCategory), throttle.Merges.PauseFactor},
		{"a merge writes when the store is late", true, late, create("1.sst", store.MergeCategory), 0},
		{"a merge frees urgent garbage", true, store.Debt{MergeUrgency: 1}, create("1.sst", store.MergeCategory), 0},
		{"tables are removed when garbage is urgent", true, store.Debt{RemovalUrgency: 1}, remove("1.sst"), 0},
		{"a merge reads", true, store.Debt{}, open(vfs.SequentialReadsOption), throttle.Merges.PauseFactor},
		{"a merge reads beside many obsolete tables", true, much, open(vfs.SequentialReadsOption),
			throttle.Merges.PauseFactor},
		{"others read", true, store.Debt{}, open(vfs.RandomReadsOption), 0},
		{"tables are removed", true, store.Debt{}, remove("1.sst"), throttle.Removals.PauseFactor},
		{"many tables are removed", true, much, remove("1.sst"), 0},
		{"another file is removed", true, store.Debt{}, remove("MANIFEST-1"), 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				work := c.work(throttledSlowFS(c.waiting, c.owed))
				began := time.Now()
				for range 1000 {
					if err := work(); err != nil {
						t.Fatal(err)
					}
				}
				if took, want := time.Since(began), time.Duration(1+c.rests)*time.Second; took != want {
					t.Errorf("a thousand pieces of work of a millisecond took %v, want %v", took, want)
				}
			})
		})
	}
}

// witnessFS records the size of a file when its name is removed.
type witnessFS struct {
	vfs.FS
	size int64
}

func (fs *witnessFS) Remove(name string) error {
	info, err := fs.Stat(name)
	if err != nil {
		return err
	}
	fs.size = info.Size()
	return fs.FS.Remove(name)
}

// Removing a table first removes its name, so that no reader finds half a table. Then the space is
// freed piece by piece, in whole blocks. A table that has another name in a checkpoint stays
// intact.
func TestSpaceIsFreedInPieces(t *testing.T) {
	for _, linked := range []bool{false, true} {
		const size = 5*truncateStep + 7
		fs := &witnessFS{FS: vfs.Default}
		path := filepath.Join(t.TempDir(), "000001.sst")
		if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
		open, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer open.Close()
		if linked {
			if err := os.Link(path, path+".checkpoint"); err != nil {
				t.Fatal(err)
			}
		}
		if err := (&compactionDebt{writers: throttle.New()}).throttle(fs).Remove(path); err != nil {
			t.Fatal(err)
		}
		info, err := open.Stat()
		if err != nil {
			t.Fatal(err)
		}
		if left := info.Size(); fs.size != size || linked && left != size || !linked && left != truncateStep {
			t.Errorf("linked %v: of %d bytes there were %d when the name went, and %d are left", linked, size, fs.size, left)
		}
	}
}
