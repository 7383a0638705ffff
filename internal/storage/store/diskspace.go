package store

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/directory"
)

// ErrNoRoom means that optional work was given up, because it would have taken the disk space that
// flushes and the log need. The store is unchanged and usable.
var ErrNoRoom = errors.New("there is too little free disk space")

// diskSpace keeps merges (Pebble's compactions) and Removals from filling the disk (S6).
type diskSpace struct {
	fs         vfs.FS
	dir        string
	levelBytes uint64 // Options.LevelBytes
	postpone   func(closing <-chan struct{})

	merges  atomic.Int32  // number of merges that are running
	floor   atomic.Uint64 // free bytes that these merges must leave; 0 until one of them writes
	refused atomic.Bool   // a merge was given up, and none has waited since

	wroteBlobs atomic.Bool // a blob file was created since the store was opened
	wasScarce  atomic.Bool // the last result of scarce, for callers that must not ask the file system
}

// free returns the free bytes of the disk. If the file system cannot tell, the result is very large.
func (r *diskSpace) free() uint64 {
	usage, err := directory.Usage(r.fs, r.dir)
	if err != nil {
		return math.MaxInt64
	}
	return usage.AvailBytes
}

// reserve returns how many bytes work that begins now must leave free. On a nearly full disk that is
// half of what is free, so that small merges can still free space.
func (r *diskSpace) reserve() uint64 { return min(r.levelBytes, r.free()/2) }

// scarce reports whether the largest merge that Pebble chooses might not fit. That merge has one
// table and the ten times as many bytes below it. Overlapping blob files need about as much again, because each stays
// until all its values have been copied.
func (r *diskSpace) scarce() bool {
	need := 12 * r.levelBytes
	if r.wroteBlobs.Load() {
		need *= 2
	}
	r.wasScarce.Store(r.free() < need)
	return r.wasScarce.Load()
}

// mergeBegins counts a merge; the first one resets floor. It runs under Pebble's lock and must not ask the file system.
func (r *diskSpace) mergeBegins() {
	if r.merges.Add(1) == 1 {
		r.floor.Store(0)
	}
}

// mergeFloor returns how many bytes the running merges must leave free. Their first table decides it.
func (r *diskSpace) mergeFloor() uint64 {
	if r.floor.Load() == 0 {
		r.floor.CompareAndSwap(0, max(r.reserve(), 1))
	}
	return r.floor.Load()
}

// mergeEnds notes whether the merge was given up for lack of space, so that the next one waits before it writes.
func (r *diskSpace) mergeEnds(err error) {
	r.merges.Add(-1)
	if errors.Is(err, ErrNoRoom) {
		r.refused.Store(true)
	}
}

// Free returns the free bytes of the store's disk. If the file system cannot tell, the result is very large.
func (db *DB) Free() uint64 { return db.monitor.disk.free() }

// SpaceToFlush returns ErrNoRoom if the memtables might not fit on the disk. A failed flush is a
// failure of the store, so optional work asks before it causes one.
func (db *DB) SpaceToFlush() error {
	if free, need := db.Free(), db.Metrics().MemTable.Size; free < need {
		return fmt.Errorf("%w: a flush may take %d bytes, and %d are free", ErrNoRoom, need, free)
	}
	return nil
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
