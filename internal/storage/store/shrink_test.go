package store

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"holdfast/internal/testkit/fakedisk"
)

// shrinkOptions have a reserve that no disk of these tests reaches, so waste is freed only by shrinking files.
var shrinkOptions = Options{
	MemTableBytes: 256 << 10, LevelBytes: 1 << 20, ReserveBytes: 1 << 63,
	Postpone: func(uint64, <-chan struct{}) {},
}

// withWaste writes large values in random order, deletes every second, merges the deletions, and closes the store.
func withWaste(t *testing.T, fs vfs.FS, records int) {
	t.Helper()
	mustAll(t, Create(keyed(fs), "data/store", testIdentity, nil))
	db := testOpen(t, fs, shrinkOptions)
	db.UseBlobs()
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(records) {
		mustAll(t, db.Set(filledKey(i), largeValue(i), pebble.NoSync))
	}
	mustAll(t, db.Flush())
	for i := 0; i < records; i += 2 {
		mustAll(t, db.Delete(filledKey(i), pebble.NoSync))
	}
	mustAll(t, db.Merge(t.Context()), db.Close(true))
}

func checkOddRecords(t *testing.T, db *DB, records int) {
	t.Helper()
	for i := range records {
		value, found, err := Get(db, filledKey(i), "read")
		if err != nil || found != (i%2 == 1) || found && !bytes.Equal(value, largeValue(i)) {
			t.Fatalf("record %d has %d bytes: %v", i, len(value), err)
		}
	}
}

func shrinkAll(t *testing.T, db *DB) error {
	return db.shrinkBlobs(t.Context(), func() (bool, error) { return unreferencedBytes(db.Metrics()) == 0, nil })
}

// checkNoStrayBlobs fails the test if the directory has a blob file that the store does not use.
func checkNoStrayBlobs(t *testing.T, db *DB) {
	t.Helper()
	var current []string
	mustAll(t, db.eachBlob(func(f TableFile) { current = append(current, db.fs.PathBase(f.Path)) }))
	slices.Sort(current)
	if found := blobNames(db); !slices.Equal(current, found) {
		t.Errorf("the store uses %v, and the directory has %v", current, found)
	}
}

// closeFaults makes the closing of new files an operation that can fail, which errorfs does not.
type closeFaults struct {
	vfs.FS
	inject errorfs.InjectorFunc
}

type closeFault struct {
	vfs.File
	name   string
	inject errorfs.InjectorFunc
}

func (fs *closeFaults) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	return closeFault{f, name, fs.inject}, err
}

func (f closeFault) Close() error {
	return errors.Join(f.File.Close(), f.inject(errorfs.Op{Kind: errorfs.OpFileClose, Path: f.name}))
}

// Each read, write, sync and close of a blob file fails in turn while it is shrunk. The error is reported, nothing is
// retried or left behind, and the old file survives (store.S7).
func TestEveryShrinkOperationFails(t *testing.T) {
	const records = 4 // in one file
	original := vfs.NewCrashableMem()
	withWaste(t, original, records)
	kinds := []errorfs.OpKind{
		errorfs.OpCreate, errorfs.OpFilePreallocate, errorfs.OpFileReadAt,
		errorfs.OpFileWrite, errorfs.OpFileSyncData, errorfs.OpFileSync, errorfs.OpFileClose,
	}
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		for n := int32(1); ; n++ {
			var left, failedKind atomic.Int32
			inject := errorfs.InjectorFunc(func(op errorfs.Op) error {
				if isBlob(op.Path) && slices.Contains(kinds, op.Kind) && left.Add(-1) == 0 {
					failedKind.Store(int32(op.Kind))
					return cause
				}
				return nil
			})
			mem := original.CrashClone(vfs.CrashCloneCfg{})
			db := testOpen(t, &closeFaults{errorfs.Wrap(mem, inject), inject}, shrinkOptions)
			before := blobNames(db)
			left.Store(n)
			err := shrinkAll(t, db)
			kind := errorfs.OpKind(failedKind.Load())
			if left.Swap(0) > 0 {
				if err != nil || n < 10 {
					t.Fatalf("without a fault, after %d operations: %v", n, err)
				}
				break
			}
			if kind == errorfs.OpFilePreallocate && cause == syscall.EIO {
				mustAll(t, err) // a file system need not be able to reserve space
				continue
			}
			if after := blobNames(db); !errors.Is(err, cause) || !slices.Equal(before, after) {
				t.Fatalf("operation %d of kind %d: the files were %v and are %v: %v", n, kind, before, after, err)
			}
			refused := cause == syscall.ENOSPC && (kind == errorfs.OpCreate || kind == errorfs.OpFilePreallocate)
			if failure := db.Close(false); errors.Is(err, ErrNoRoom) != refused || (failure == nil) != refused {
				t.Fatalf("operation %d of kind %d: %v; the store says %v", n, kind, err, failure)
			}
			db = testOpen(t, mem.CrashClone(vfs.CrashCloneCfg{}), shrinkOptions)
			mustAll(t, shrinkAll(t, db))
			checkOddRecords(t, db, records)
		}
	}
}

// After a power cut at any step of shrinking, the store has all its records and no stray file (store.S7).
func TestPowerCutsWhileShrinking(t *testing.T) {
	const records = 12
	mem := vfs.NewCrashableMem()
	withWaste(t, mem, records)
	var cutting atomic.Bool
	var seed atomic.Uint64
	images := make(chan vfs.FS, 1000)
	db := testOpen(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if cutting.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			random := rand.New(rand.NewPCG(seed.Add(1), 0))
			images <- mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * random.IntN(3), RNG: random})
		}
		return nil
	})), shrinkOptions)
	cutting.Store(true)
	mustAll(t, shrinkAll(t, db), db.Close(false))
	if close(images); len(images) < records {
		t.Fatalf("only %d operations", len(images))
	}
	for image := range images {
		db := testOpen(t, image, shrinkOptions)
		checkOddRecords(t, db, records)
		checkNoStrayBlobs(t, db)
		mustAll(t, db.Close(false))
	}
}

// Damage in a file that is being shrunk is reported with the file's name, and gets no new checksum (store.S4).
func TestShrinkingFindsDamage(t *testing.T) {
	fs := vfs.NewMem()
	withWaste(t, fs, 4)
	db := testOpen(t, fs, shrinkOptions)
	path := "data/store/" + blobNames(db)[0]
	mustAll(t, db.Close(false))
	flipBit(t, fs, path, 4*LargeValueBytes) // in the second value
	db = testOpen(t, fs, shrinkOptions)
	err := shrinkAll(t, db)
	if c, ok := errors.AsType[*Corruption](err); !ok || c.File != path {
		t.Errorf("shrinking says %v", err)
	}
	checkNoStrayBlobs(t, db)
}

// While an iterator keeps the old files, attempts to free waste stop before they have taken half of the free space,
// however many there are. The waste is freed afterwards, also beside a snapshot (store.S6).
func TestShrinkingLeavesRoom(t *testing.T) {
	const records, free = 250, 1200 << 10
	disk := fakedisk.New(fakedisk.Large)
	withWaste(t, disk, records)
	db := testOpen(t, disk, shrinkOptions)
	db.awaitCleaner()
	before := disk.Used("")
	disk.Leave(free)
	it, err := db.NewIter(nil)
	mustAll(t, err)
	for range 5 {
		if err := db.FreeWaste(t.Context()); !errors.Is(err, ErrNoRoom) || db.Free() < free/2 {
			t.Errorf("%d of %d bytes are still free: %v", db.Free(), free, err)
		}
	}
	if g, err := db.Garbage(); err != nil || g.Pinned == 0 {
		t.Errorf("beside the iterator: %+v, %v", g, err)
	}
	snapshot := db.Snapshot()
	mustAll(t, it.Close(), db.FreeWaste(t.Context()), snapshot.Close())
	if left := int64(db.Bytes().Versions); left > before*6/10 || disk.Refused("") {
		t.Errorf("%d of %d bytes are left, and the disk was full: %v", left, before, disk.Refused(""))
	}
	checkOddRecords(t, db, records)
}

// A shrunk file is checked, measured, shrunk again and purged under its new number, also after a restart.
func TestShrunkFiles(t *testing.T) {
	const records = 40
	fs := vfs.NewMem()
	withWaste(t, fs, records)
	db := testOpen(t, fs, shrinkOptions)
	mustAll(t, shrinkAll(t, db), db.Close(true))
	if broken, err := Check(keyed(fs), "data/store"); err != nil || len(broken) > 0 {
		t.Fatalf("the check finds %v: %v", broken, err)
	}
	db = testOpen(t, fs, shrinkOptions)
	levels, err := db.SSTables()
	mustAll(t, err)
	tables, size := slices.Concat(levels...), uint64(0)
	db.monitor.disk.addBlobSizes(tables)
	for _, table := range tables {
		size += table.Size
	}
	if size < records/2*3*LargeValueBytes {
		t.Errorf("the tables with their values have only %d bytes", size)
	}
	mustAll(t, db.Delete(filledKey(records-1), pebble.NoSync))
	mustAll(t, db.Purge(t.Context(), func() error { db.awaitCleaner(); return nil }), db.Close(true))
	db = testOpen(t, fs, shrinkOptions)
	if m := db.Metrics().BlobFiles; m.ValueSize != (records/2-1)*3*LargeValueBytes {
		t.Errorf("after the purge the blob files have %+v", m)
	}
	checkOddRecords(t, db, records-1)
}
