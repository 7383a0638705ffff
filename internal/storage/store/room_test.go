package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/wait"
)

const filledRecords = 2000

func filledKey(i int) []byte { return AppendKey(nil, FamilyVersion, fmt.Sprintf("%05d", i)) }

// filled returns a store with 8 MB of random records in its last level.
func filled(t *testing.T, disk *fakedisk.Disk) *DB {
	t.Helper()
	if err := Create(disk, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	db := testOpen(t, disk, Options{
		MemTableBytes: 256 << 10, LevelBytes: 512 << 10,
		Postpone:  func(uint64, <-chan struct{}) {},
		OnFailure: func(err error) { t.Errorf("the store has failed: %v", err) },
	})
	noise, value := rand.NewChaCha8([32]byte{}), make([]byte, 4000)
	if testBlobs {
		db.UseBlobs()
		value = make([]byte, LargeValueBytes)
	}
	for i := range filledRecords {
		_, _ = noise.Read(value)
		if err := db.Set(filledKey(i), value, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Compact(t.Context(), firstKey, lastKey, false); err != nil {
		t.Fatal(err)
	}
	awaitRemovals(t, db)
	return db
}

// awaitRemovals waits until the tables that merges have replaced are gone. awaitCleaner alone is too early for that,
// because Pebble's own readers can keep them for a moment after a merge has returned.
func awaitRemovals(t *testing.T, db *DB) {
	t.Helper()
	wait.For(t, "the removal of replaced tables", func() bool {
		tables := db.Metrics().Table
		return tables.ZombieCount == 0 && tables.ObsoleteCount == 0
	})
	db.awaitCleaner()
}

// Deletions all over a store are merged although the disk has no room for a second copy (store.S6).
func TestMergeOnAFullDisk(t *testing.T) {
	for _, how := range []string{"batches", "a removal"} {
		t.Run(how, func(t *testing.T) {
			disk := fakedisk.New(1 << 30)
			db := filled(t, disk)
			before := disk.Used("")
			disk.Leave(2 << 20)
			r := db.NewRemoval()
			defer r.Close()
			remove := r.Delete
			if how == "batches" {
				remove = func(key []byte) error { return db.Delete(key, pebble.NoSync) }
			}
			for i := 0; i < filledRecords; i += 4 {
				if err := remove(filledKey(i)); err != nil {
					t.Fatal(err)
				}
			}
			if err := r.Commit(t.Context()); err != nil {
				t.Fatal(err)
			}
			err := reclaim(t, db)
			for try := 0; errors.Is(err, ErrNoRoom) && try < 20; try++ { // old tables are removed in the background
				db.awaitCleaner()
				err = reclaim(t, db)
			}
			db.awaitCleaner()
			if after := disk.Used(""); err != nil || after > before*85/100 || disk.Refused("") {
				t.Errorf("%d of %d bytes are left, the disk was full: %v; %v", after, before, disk.Refused(""), err)
			}
		})
	}
}

// A merge that does not fit is given up before the disk is full, and the store goes on (store.S6).
func TestMergeIsGivenUp(t *testing.T) {
	disk := fakedisk.New(1 << 30)
	db := filled(t, disk)
	// With much free space, the flush makes one table that covers the whole store.
	if err := errors.Join(db.Delete(filledKey(0), pebble.NoSync), db.Delete(filledKey(filledRecords-1), pebble.NoSync), db.Flush()); err != nil {
		t.Fatal(err)
	}
	disk.Leave(100 << 10)
	if err := db.Compact(t.Context(), firstKey, lastKey, false); !errors.Is(err, ErrNoRoom) || disk.Refused("") {
		t.Fatalf("the merge says %v; the disk was full: %v", err, disk.Refused(""))
	}
	if err := db.Merge(t.Context()); !errors.Is(err, ErrNoRoom) || !strings.Contains(err.Error(), "flush") {
		t.Errorf("Merge without room for a flush says %v", err)
	}
	disk.Leave(1 << 30)
	if err := errors.Join(apply(db, 1), db.Merge(t.Context())); err != nil {
		t.Errorf("with room: %v", err)
	}
}

// Beside a reader, merges free nothing. Many of them in a row leave as much room as the first one, although nobody
// measures the replaced files in between (store.S6).
func TestMergesInARowLeaveTheSameRoom(t *testing.T) {
	disk := fakedisk.New(1 << 30)
	db := filled(t, disk)
	reader, err := db.NewIter(nil)
	mustAll(t, err)
	disk.Leave(4 * int64(db.LevelBytes()))
	mergeAt := func(record int) error {
		mustAll(t, db.Delete(filledKey(record), pebble.NoSync))
		return db.Compact(t.Context(), filledKey(record), filledKey(record+1), false)
	}
	record := 0
	for ; err == nil && record < filledRecords; record += 10 {
		err = mergeAt(record)
	}
	db.awaitCleaner()
	if free := db.Free(); !errors.Is(err, ErrNoRoom) || free < db.LevelBytes()*7/8 { // the flushes take a little
		t.Errorf("%d bytes are free, and the last merge says %v", free, err)
	}

	// What the merges have left is no lasting limit for a disk that has become fuller.
	mustAll(t, reader.Close())
	awaitRemovals(t, db)
	mustAll(t, mergeAt(record))
	awaitRemovals(t, db)
	disk.Leave(int64(db.LevelBytes()))
	_, err = db.Garbage()
	mustAll(t, err, mergeAt(record+10))
}

// Metrics may ask for the sizes of a store that is closed.
func TestBytesAfterClose(t *testing.T) {
	fs := vfs.NewMem()
	if err := Create(fs, "data/store", testIdentity, nil); err != nil {
		t.Fatal(err)
	}
	db := testOpen(t, fs, Options{})
	if open, err := db.Bytes(), db.Close(false); err != nil || open.Others == 0 || db.Bytes() != (Bytes{}) {
		t.Errorf("%+v before and %+v after Close: %v", open, db.Bytes(), err)
	}
}

// overfill adds flushes of random records all over a filled store, without any merge. It then opens the store with this
// many bytes free. Each pause after a merge was given up calls postpone.
func overfill(t *testing.T, disk *fakedisk.Disk, flushes int, free int64, postpone func(uint64, <-chan struct{})) *DB {
	t.Helper()
	mustAll(t, filled(t, disk).Close(true))
	db := testOpen(t, disk, Options{ManualCompactions: true})
	for flush := range flushes {
		for i := flush; i < filledRecords; i += 50 {
			mustAll(t, db.Set(filledKey(i), largeValue(i)[:4000], pebble.NoSync))
		}
		mustAll(t, db.Flush())
	}
	mustAll(t, db.Close(true))
	disk.Leave(free)
	// With these sizes the last level follows level 0, so that a merge of level 0 takes the whole store.
	return testOpen(t, disk, Options{MemTableBytes: 256 << 10, LevelBytes: 11 << 20, Postpone: postpone})
}

// A merge that only balances levels does not start if it cannot fit. So it causes no pause, and others get their turn.
func TestOversizedMergeDoesNotStart(t *testing.T) {
	disk := fakedisk.New(1 << 30)
	db := overfill(t, disk, 8, 6<<20, func(uint64, <-chan struct{}) { t.Error("a merge has started and was given up") })
	for db.Metrics().Levels[0].TablesCount >= 8 { // until Pebble has merged level 0 within itself instead
		<-db.Changed()
	}
	if failed := db.Metrics().Compact.FailedCount; failed == 0 || db.MergesBlocked() {
		t.Errorf("%d merges were refused, and merges are blocked: %v", failed, db.MergesBlocked())
	}
}

// If Pebble repeats a merge that does not fit, the store says so. The room that it asks for ends that.
func TestBlockedMergesAreReported(t *testing.T) {
	disk, paused := fakedisk.New(1<<30), make(chan uint64)
	db := overfill(t, disk, 8, 1500<<10, func(missing uint64, closing <-chan struct{}) {
		for range 2 { // the test looks at the store in between
			select {
			case paused <- missing:
			case <-closing:
			}
		}
	})
	missing := <-paused
	if !db.MergesBlocked() {
		t.Error("the store does not report that its merges are blocked")
	}
	if missing == 0 || db.Free()+missing > db.RoomToReclaim()+db.LevelBytes() {
		t.Errorf("the store misses %d bytes beside %d, but asks for %d", missing, db.Free(), db.RoomToReclaim())
	}
	disk.Leave(int64(db.RoomToReclaim()))
	for <-paused; db.MergesBlocked(); {
		select {
		case <-db.Changed():
		case <-paused:
			t.Fatal("the merge still does not fit")
		}
	}
}

// The room that the store asks for is enough for its work, also beside the space that is set aside.
func TestRoomAskedForIsEnough(t *testing.T) {
	const mib = 1 << 20
	disk := fakedisk.New(fakedisk.Large)
	r := &diskSpace{fs: disk, levelBytes: 4 * mib, reserveBytes: 16 * mib}
	amounts := []uint64{0, mib, 5 * mib, 12 * mib, 13 * mib, 40 * mib, 500 * mib}
	for _, setAside := range amounts {
		for _, replaced := range amounts {
			for _, output := range amounts {
				r.setAside.Store(setAside)
				r.replaced.Store(replaced)
				for _, more := range amounts {
					disk.Leave(int64(r.enoughFor(output) + more))
					if err := r.roomFor(output); err != nil {
						t.Fatalf("with %d bytes set aside and %d replaced: %v", setAside, replaced, err)
					}
				}
			}
		}
	}
}

// A flush writes small files for each span, so room for the memtables alone is not enough.
func TestFlushNeedsRoomForItsFiles(t *testing.T) {
	db := filled(t, fakedisk.New(1<<30))
	m, spans := db.Metrics(), uint64(len(db.monitor.spans.findEnds()))
	if need := db.flushBytes(m); spans == 0 || need < m.MemTable.Size+spans*4096 {
		t.Errorf("a flush over %d spans is said to take %d bytes", spans, need)
	}
}
