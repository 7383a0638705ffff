package store

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
)

// ErrNoRoom means that optional work was given up, because it would have taken the disk space that
// flushes and the log need. The store is unchanged and usable.
var ErrNoRoom = errors.New("there is too little free disk space")

// reserveLevels is the least Options.ReserveBytes, in units of Options.LevelBytes.
const reserveLevels = 4

// scarceLevels is the room for the largest merge that Pebble chooses, in the same units. That merge has one table and
// the ten times as many bytes below it.
const scarceLevels = 12

// diskSpace keeps merges (Pebble's compactions), Removals and copies of blob files from filling the disk (S6).
type diskSpace struct {
	fs           vfs.FS
	dir          string
	levelBytes   uint64 // Options.LevelBytes
	reserveBytes uint64 // Options.ReserveBytes
	postpone     func(missing uint64, closing <-chan struct{})

	mergeState

	setAside, mergeRoom atomic.Uint64 // see DB.SetAside

	lastFree atomic.Uint64 // the last result of free, for callers that must not ask the file system
	replaced atomic.Uint64 // bytes of replaced files that were still on disk at the last call of DB.Garbage
	wanted   atomic.Uint64 // the greatest size of the output of the last work that did not fit

	blobNumbers atomic.Pointer[map[uint64]uint64] // see DB.noteBlobNumbers
}

// free returns the free bytes of the disk. If the file system cannot tell, the result is very large.
func (r *diskSpace) free() uint64 {
	free := uint64(math.MaxInt64)
	if usage, err := directory.Usage(r.fs, r.dir); err == nil {
		free = usage.AvailBytes
	}
	r.lastFree.Store(free)
	return free
}

// SetAside tells the store how many free bytes its owner keeps for deletions and for merges, on top of
// Options.ReserveBytes. Merges may take the room for merges, but it is no reason to keep garbage or to copy values.
func (db *DB) SetAside(deletions, merges uint64) {
	db.monitor.disk.setAside.Store(deletions)
	db.monitor.disk.mergeRoom.Store(merges)
}

// MergingBytes returns the disk space that merges take only for a while: their unfinished output, and the files that
// they have replaced. It reads no file.
func (db *DB) MergingBytes() uint64 {
	m := db.Metrics()
	bytes := uint64(max(m.Compact.InProgressBytes, 0)) + m.Table.ZombieSize + m.Table.ObsoleteSize
	bytes += m.BlobFiles.ObsoleteSize + db.garbage.heldBlobs.Load()
	if shrinking := db.monitor.shrinker.current(); shrinking != nil {
		bytes += shrinking.bytes // it has reserved them
	}
	return bytes
}

// remainder returns these free bytes without those that are set aside.
func (r *diskSpace) remainder(free uint64) uint64 {
	return free - min(free, r.setAside.Load()+r.mergeRoom.Load())
}

// aboveReserve returns the part of these free bytes that the store can take without making its owner refuse writes.
func (r *diskSpace) aboveReserve(free uint64) uint64 {
	return r.remainder(free - min(free, r.reserveBytes))
}

// forMerges is aboveReserve with the room for merges.
func (r *diskSpace) forMerges(free uint64) uint64 {
	return free - min(free, r.reserveBytes+r.setAside.Load())
}

// spare returns the free bytes above the reserve.
func (r *diskSpace) spare() uint64 { return r.aboveReserve(r.free()) }

// leaveFree returns how many bytes work that begins now must leave free. On a nearly full disk that is half of what is
// free, so that small steps can still free space. Replaced files count as free here. Otherwise each step would take
// half of the rest while a reader keeps those files.
//
// Up to that half, it also leaves what is set aside and really there. A large deletion may begin during the work, and
// its flushes must fit until the work has noticed them and is given up.
func (r *diskSpace) leaveFree() uint64 {
	half := (r.free() + r.replaced.Load()) / 2
	free := r.lastFree.Load()
	setAside := min(r.setAside.Load(), free-min(free, r.reserveBytes))
	return min(max(half, r.levelBytes/8), r.levelBytes+setAside)
}

// enoughFor returns free bytes with which work may write this many. It is the inverse of leaveFree, rounded up.
func (r *diskSpace) enoughFor(bytes uint64) uint64 {
	enough := bytes + r.levelBytes
	if enough > r.reserveBytes { // only the space above the reserve is left for deletions
		enough += min(r.setAside.Load(), bytes+r.replaced.Load())
	}
	return enough
}

// roomFor returns ErrNoRoom unless work may write this many bytes.
func (r *diskSpace) roomFor(bytes uint64) error {
	if free, need := r.free(), bytes+r.leaveFree(); free < need {
		r.wanted.Store(bytes)
		return fmt.Errorf("%w: %d bytes are needed, and %d are free", ErrNoRoom, need, free)
	}
	return nil
}

// scarce reports whether the largest merge that Pebble chooses might not fit.
func (r *diskSpace) scarce() bool { return r.remainder(r.free()) < scarceLevels*r.levelBytes }

// measureRoom precedes each step that frees space. On a scarce disk it waits until Pebble has removed the files that
// the last step has replaced, and measures those that readers keep.
func (db *DB) measureRoom() error {
	if !db.monitor.disk.scarce() {
		return nil
	}
	db.awaitCleaner()
	_, err := db.Garbage()
	return err
}

// RoomToReclaim returns how much free disk space is enough for the work that has returned ErrNoRoom, and for the usual
// steps that follow it.
func (db *DB) RoomToReclaim() uint64 {
	r, m := &db.monitor.disk, db.Metrics()
	output := max(r.wanted.Load(), min(db.usage(m), r.levelBytes), db.flushBytes(m))
	return r.enoughFor(output)
}

// Free returns the free bytes of the store's disk. If the file system cannot tell, the result is very large.
func (db *DB) Free() uint64 { return db.monitor.disk.free() }

// SpaceToFlush returns ErrNoRoom if the memtables might not fit on the disk. A failed flush is a
// failure of the store, so optional work asks before it causes one.
func (db *DB) SpaceToFlush() error {
	if free, need := db.Free(), db.flushBytes(db.Metrics()); free < need {
		return fmt.Errorf("%w: a flush may take %d bytes, and %d are free", ErrNoRoom, need, free)
	}
	return nil
}

// flushBytes estimates the disk space that a flush takes at most. On a scarce disk it writes a table and a blob file
// for each span, and each file takes whole blocks of the file system.
func (db *DB) flushBytes(m *pebble.Metrics) uint64 {
	const bytesPerSpan = 16 << 10
	spans := db.usage(m) / max(db.monitor.spans.bytes, 1)
	return m.MemTable.Size + min(spans*bytesPerSpan, db.LevelBytes()/2)
}

// MergeSpace returns about how much free disk space Merge needs.
func (db *DB) MergeSpace() uint64 { return min(db.Usage(), 2*db.monitor.disk.levelBytes) }

// optionalFS creates files for work that can be given up. Their writes fail with ErrNoRoom if they
// would leave less than floor free.
type optionalFS struct {
	vfs.FS
	disk  *diskSpace
	floor uint64
}

// Create implements vfs.FS. A full disk is reported as ErrNoRoom.
func (fs optionalFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, asNoSpace(err)
	}
	return &optionalFile{File: f, fs: fs}, nil
}

type optionalFile struct {
	vfs.File
	fs      optionalFS
	allowed int64 // bytes that may be written before the next check
}

// Write implements vfs.File. It checks the free space again after a sixteenth of floor, or at most 1 MiB.
func (f *optionalFile) Write(p []byte) (int, error) {
	if f.allowed -= int64(len(p)); f.allowed < 0 {
		if free := f.fs.disk.free(); free < f.fs.floor+uint64(len(p)) {
			return 0, fmt.Errorf("%w: %d bytes are free", ErrNoRoom, free)
		}
		f.allowed = int64(min(f.fs.floor/16, 1<<20))
	}
	n, err := f.File.Write(p)
	return n, asNoSpace(err)
}

// Sync implements vfs.File. Some file systems report a full disk only here.
func (f *optionalFile) Sync() error { return asNoSpace(f.File.Sync()) }

// SyncData implements vfs.File.
func (f *optionalFile) SyncData() error { return asNoSpace(f.File.SyncData()) }

// SyncTo implements vfs.File.
func (f *optionalFile) SyncTo(length int64) (bool, error) {
	whole, err := f.File.SyncTo(length)
	return whole, asNoSpace(err)
}

// Close implements vfs.File.
func (f *optionalFile) Close() error { return asNoSpace(f.File.Close()) }

// asNoSpace wraps a full disk or quota in ErrNoRoom, so that it does not count as a failure of the store.
func asNoSpace(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", ErrNoRoom, err)
	}
	return err
}
