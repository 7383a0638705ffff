package store

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/lib/crypt"
	"holdfast/internal/testkit/fakedisk"
)

// testBlobs makes the helpers of other tests write large values into blob files.
var testBlobs bool

// TestBlobs runs the tests of crashes and damage with blob files, plain and encrypted.
func TestBlobs(t *testing.T) {
	if testing.Short() {
		t.Skip("the same tests run without blob files")
	}
	testBlobs = true
	defer func() { testBlobs, testKey = false, nil }()
	t.Run("golden", TestGolden)
	t.Run("missing file", TestMissingFile)
	t.Run("check", TestCheckAndInspect)
	t.Run("flipped bytes", TestFlippedByte)
	testKey = crypt.NewDataKey()
	t.Run("power cuts", TestPowerCuts)
	t.Run("failed writes", TestFailedWrites)
	t.Run("torn files", TestTornFiles)
	t.Run("damaged headers", damagedHeaders)
	t.Run("shrunk files", TestShrunkFiles)
	t.Run("power cuts while shrinking", TestPowerCutsWhileShrinking)
}

// Deletions of large values are merged although the disk has no room for a second copy (store.S6).
func TestBlobsOnAFullDiskIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	testBlobs = true
	defer func() { testBlobs = false }()
	TestMergeOnAFullDisk(t)
}

const largeRecords = 100

func largeValue(i int) []byte {
	value := make([]byte, 3*LargeValueBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(value)
	return value
}

func mustAll(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func blobNames(db *DB) []string {
	db.awaitCleaner()
	names, _ := db.fs.List(db.dir)
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return !isBlob(name) })
}

// withLargeValues returns a store whose large values were written into tables, and then moved into blob files.
func withLargeValues(t *testing.T, fs vfs.FS) *DB {
	t.Helper()
	mustAll(t, Create(fs, "data/store", testIdentity, nil))
	db := testOpen(t, fs, Options{MemTableBytes: 256 << 10, Postpone: func(uint64, <-chan struct{}) {}})
	for i := range largeRecords {
		mustAll(t, db.Set(filledKey(i), largeValue(i), pebble.NoSync))
	}
	if mustAll(t, db.Flush(), separateAll(t, db)); len(blobNames(db)) > 0 {
		t.Fatal("there are blob files while an older release may still open the store")
	}
	db.UseBlobs()
	if mustAll(t, separateAll(t, db)); db.Metrics().BlobFiles.ValueSize != largeRecords*3*LargeValueBytes {
		t.Fatalf("the blob files have %+v", db.Metrics().BlobFiles)
	}
	return db
}

// A merge copies large values only if many are deleted, a purge always does, and the size is right after a restart.
func TestBlobSpace(t *testing.T) {
	disk := fakedisk.New(fakedisk.Large)
	mustAll(t, withLargeValues(t, disk).Close(true))
	db := testOpen(t, disk, Options{})
	before := blobNames(db)
	if mustAll(t, db.Delete(filledKey(0), pebble.NoSync), reclaim(t, db)); !slices.Equal(before, blobNames(db)) {
		t.Errorf("one deletion has replaced %v by %v", before, blobNames(db))
	}
	mustAll(t, db.Purge(t.Context(), func() error { db.awaitCleaner(); return nil }))
	if after := blobNames(db); slices.ContainsFunc(before, func(name string) bool { return slices.Contains(after, name) }) {
		t.Errorf("a purge has left %v of %v", after, before)
	}
	full := disk.Used("")
	for i := 0; i < largeRecords; i += 2 {
		mustAll(t, db.Delete(filledKey(i), pebble.NoSync))
	}
	mustAll(t, reclaim(t, db))
	// Pebble's own readers, such as that of the tables' statistics, can keep replaced files for a moment.
	for deadline := time.Now().Add(time.Minute); disk.Used("") > full*6/10 && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	db.awaitCleaner()
	if used, said := disk.Used(""), int64(db.Usage()); used > full*6/10 || said < used*9/10 || said > used*11/10 {
		t.Errorf("%d of %d bytes are left, and the store says %d", used, full, said)
	}
	for i := range largeRecords {
		value, _, err := Get(db, filledKey(i), "read")
		if err != nil || bytes.Equal(value, largeValue(i)) != (i%2 == 1) {
			t.Errorf("record %d has %d bytes: %v", i, len(value), err)
		}
	}
}

// A blob file that is cut off or removed while the store is open is reported as damage (store.S4).
func TestBlobLostWhileOpen(t *testing.T) {
	for _, size := range []int{-1, 0, 1000} {
		fs := vfs.NewMem()
		mustAll(t, withLargeValues(t, fs).Close(true))
		db := testOpen(t, fs, Options{})
		path := "data/store/" + blobNames(db)[0]
		if mustAll(t, fs.Remove(path)); size >= 0 {
			f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
			mustAll(t, err)
			_, err = f.Write(make([]byte, size))
			mustAll(t, err, f.Close())
		}
		_, err := readAll(db)
		if c, ok := errors.AsType[*Corruption](err); !ok || c.File != path || db.monitor.err() == nil {
			t.Errorf("with %d bytes: %v", size, err)
		}
	}
}

// A merge that is given up leaves no part of a blob file behind (store.S6).
func TestUnfinishedBlobIsRemoved(t *testing.T) {
	disk := fakedisk.New(fakedisk.Large)
	db := withLargeValues(t, disk)
	disk.Leave(256 * LargeValueBytes) // less than a copy of the values
	mustAll(t, db.Set(filledKey(0), largeValue(0), pebble.NoSync), db.deleteRangeKeys(allKeys), db.Flush())
	before := blobNames(db)
	db.monitor.rewriting.Store(&rewriting{KeyRange: allKeys}) // other merges would not try to copy
	if err := db.Compact(t.Context(), firstKey, lastKey, false); !errors.Is(err, ErrNoRoom) {
		t.Fatalf("the merge says %v", err)
	}
	if mustAll(t, db.Close(false)); !slices.Equal(before, blobNames(db)) {
		t.Errorf("the blob files were %v and are %v", before, blobNames(db))
	}
}

// Each write and sync of a blob file fails in turn, in a flush and in a merge. The work fails without a panic, and
// the store keeps what it had (store.S4).
func TestEveryBlobWriteFails(t *testing.T) {
	for _, merge := range []bool{false, true} {
		for n := int32(1); ; n++ {
			var left atomic.Int32
			mem := vfs.NewMem()
			fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if isBlob(op.Path) && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpRemove && left.Add(-1) == 0 {
					return syscall.EIO
				}
				return nil
			}))
			mustAll(t, Create(fs, "data/store", testIdentity, nil))
			db := testOpen(t, fs, Options{ManualCompactions: true})
			db.UseBlobs()
			db.monitor.rewriting.Store(&rewriting{KeyRange: allKeys})
			mustAll(t, db.Set(filledKey(0), largeValue(0), pebble.NoSync), db.Flush(), db.Set(filledKey(1), largeValue(1), pebble.NoSync))
			work := db.Flush
			if merge {
				mustAll(t, db.deleteRangeKeys(allKeys), db.Flush())
				work = func() error { return db.Compact(t.Context(), firstKey, lastKey, false) }
			}
			left.Store(n)
			err := work()
			failed := left.Swap(0) <= 0
			if _ = db.Close(false); errors.Is(err, syscall.EIO) != failed || !failed && n < 4 {
				t.Fatalf("merge %v, operation %d has failed: %v; the error is %v", merge, n, failed, err)
			}
			db = testOpen(t, mem, Options{})
			for i := range 2 {
				value, found, err := Get(db, filledKey(i), "read")
				if err != nil || (found || merge || i == 0) && !bytes.Equal(value, largeValue(i)) {
					t.Errorf("merge %v, operation %d: record %d has %d bytes: %v", merge, n, i, len(value), err)
				}
			}
			if !failed {
				break
			}
		}
	}
}

// Scans that keep stepping over deleted records have them removed.
func TestTidyRemovesMarks(t *testing.T) {
	db := withLargeValues(t, vfs.NewMem())
	const deleted = 5000
	for i := range deleted {
		mustAll(t, db.Delete(filledKey(i+1), pebble.NoSync))
	}
	scan := func() int {
		it, err := db.NewIter(FamilyOptions(FamilyVersion))
		mustAll(t, err)
		defer it.Close()
		defer db.NoteScan(it, func() (_, _ []byte) { return FamilyBounds(FamilyVersion) })
		if !it.First() || it.Next() {
			t.Fatal("there must be one record")
		}
		return it.Stats().ForwardStepCount[pebble.InternalIterCall]
	}
	for range tidySkipped/deleted + 2 {
		scan()
	}
	if !db.NeedsTidy() {
		t.Fatal("the store does not ask for a merge")
	}
	if mustAll(t, db.Tidy(t.Context())); scan() > 2 {
		t.Errorf("a scan still takes %d steps", scan())
	}
}

// Removing the marks among the keys of leases rewrites neither the history nor the versions that were flushed with them.
func TestTidyLeavesOtherFamiliesAlone(t *testing.T) {
	fs := vfs.NewMem()
	mustAll(t, Create(fs, "data/store", testIdentity, nil))
	db := testOpen(t, fs, Options{ManualCompactions: true, ManualReclaims: true})
	attached := AppendKey(nil, FamilyLease, "attached")
	for _, key := range [][]byte{AppendKey(nil, FamilyHistory, "change"), attached, versionKey("key", 1)} {
		mustAll(t, db.Set(key, largeValue(0), pebble.NoSync))
	}
	mustAll(t, db.Flush(), db.Delete(attached, pebble.NoSync))
	lower, upper := FamilyBounds(FamilyLease)
	db.untidy.Store(&pebble.KeyRange{Start: lower, End: upper})
	mustAll(t, db.Tidy(t.Context()))
	last := db.Metrics().Levels[len(pebble.Options{}.Levels)-1]
	if left, err := db.EstimateDiskUsage(lower, upper); left > 0 || last.TablesSize >= LargeValueBytes || err != nil {
		t.Errorf("the leases still take %d bytes, and the merge has written %d: %v", left, last.TablesSize, err)
	}
}

// A merge of many tables copies no values, however many blob files overlap. The next small merge does.
func TestWideMergesCopyNoValues(t *testing.T) {
	fs := vfs.NewMem()
	mustAll(t, Create(fs, "data/store", testIdentity, nil))
	db := testOpen(t, fs, Options{ManualCompactions: true})
	defer db.Close(false)
	db.UseBlobs()
	const many = max(wideTables, blobDepth) + 1
	for _, flushes := range []int{many, 1} {
		for i := range flushes {
			mustAll(t, db.Set(filledKey(0), nil, pebble.NoSync), db.Set(filledKey(i+1), largeValue(i), pebble.NoSync), db.Flush())
		}
		mustAll(t, db.Compact(t.Context(), firstKey, lastKey, false))
		if files := len(blobNames(db)); files != flushes {
			t.Fatalf("a merge of %d flushes has left %d blob files", flushes, files)
		}
	}
}

// A larger store allows more overlapping blob files before a merge copies values.
func TestDepthGrowsWithBlobs(t *testing.T) {
	fs := vfs.NewMem()
	mustAll(t, Create(fs, "data/store", testIdentity, nil))
	db := testOpen(t, fs, Options{ManualCompactions: true})
	defer db.Close(false)
	db.UseBlobs()
	value := make([]byte, 3*bytesPerDepth)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value)
	mustAll(t, db.Set(filledKey(0), value, pebble.NoSync), db.Flush())
	if bytes, depth := db.Measure(), db.monitor.depthFor(pebble.CompactionInfo{}); depth != blobDepth+3 {
		t.Errorf("a store of %d bytes has the depth %d", bytes, depth)
	}
}

// The files of a scan stay open however few the store may open, and Pebble's options are valid in every state.
func TestDepthLimits(t *testing.T) {
	merge := pebble.CompactionInfo{Input: []pebble.LevelInfo{{Tables: make([]pebble.TableInfo, 1)}}}
	merge.Input[0].Tables[0].Largest.UserKey, merge.Output.Level = lastKey, 6
	for _, c := range []struct {
		files, want       int
		scarce, rewriting bool
	}{
		{files: 1000, want: 500},
		{files: 32, want: 16},
		{files: 1, want: 1},
		{files: 1000, scarce: true, want: math.MaxInt32},
		{files: 1000, rewriting: true, want: 1},
	} {
		a := newMonitor(nil)
		p := pebbleOptions(vfs.NewMem(), Options{MaxOpenFiles: c.files}, a)
		p.EnsureDefaults()
		a.blobs.Store(true)
		mustAll(t, p.Validate())
		a.blobBytes.Store(1 << 40)
		if !c.scarce {
			a.disk.lastFree.Store(1 << 40)
		}
		if c.rewriting {
			a.rewriting.Store(&rewriting{KeyRange: allKeys})
		}
		p.EventListener.CompactionBegin(merge)
		if mustAll(t, p.Validate()); a.blobPolicy().MaxBlobReferenceDepth != c.want {
			t.Errorf("%+v: the policy is %+v", c, a.blobPolicy())
		}
	}
}
