package store

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble runs the merges that balance its levels before all work that frees space. So one of them that does not fit
// must not take long to fail, or that work would never get a turn. After a failure Pebble avoids the merge's tables for
// 30 s, except those of level 0.

// errMergeTooLarge refuses a merge before it has written anything.
var errMergeTooLarge = fmt.Errorf("%w for the tables of a merge", ErrNoRoom)

// mergeState is what diskSpace knows about Pebble's merges.
type mergeState struct {
	merges atomic.Int32  // number of merges that are running
	floor  atomic.Uint64 // free bytes that these merges must leave; 0 until one of them writes
	// lastFloor is the floor of the last merge, until DB.Garbage has measured the files that it has replaced. leaveFree
	// does not know those files yet, so each of several merges in a row would take half of the rest. It is dropped when
	// a merge is given up, because the disk may have become fuller. The pause after that leaves time for a measurement.
	lastFloor atomic.Uint64
	// unchecked is the input of a merge that balances levels, until it creates its first file. A file does not tell its
	// merge, so this is set only for a merge that runs alone.
	unchecked atomic.Uint64
	refused   atomic.Bool // a merge was given up, and none has waited since
	blocked   atomic.Bool // the last merge did not fit, and Pebble will choose it again
	// givenUp counts the merges that were given up since the last one that has written its files.
	givenUp atomic.Int32

	// skipped has the last table of each merge that was refused as too large, since the last one that was tried. A
	// merge that Pebble chooses again is tried, so refusals cannot become a busy loop. Pebble's lock guards it.
	skipped []uint64
}

// describeMerge returns the size of a merge's tables, the last of them, and whether they all are in level 0.
func describeMerge(merge pebble.CompactionInfo) (bytes, last uint64, onlyLevel0 bool) {
	onlyLevel0 = true
	for _, level := range merge.Input {
		for _, t := range level.Tables {
			bytes, last = bytes+t.Size, uint64(t.FileNum)
			onlyLevel0 = onlyLevel0 && level.Level == 0
		}
	}
	return bytes, last, onlyLevel0
}

// oneMergeAtATime reports whether two merges would take each other's room.
func (r *diskSpace) oneMergeAtATime() bool {
	return r.remainder(r.lastFree.Load()) < 2*reserveLevels*r.levelBytes
}

// mergeBegins counts a merge. It runs under Pebble's lock and must not ask the file system.
func (r *diskSpace) mergeBegins(merge pebble.CompactionInfo) {
	r.unchecked.Store(0)
	if r.merges.Add(1) > 1 {
		return
	}
	r.floor.Store(0)
	// The other merges are there to apply deletions, so their output may be far smaller than their input.
	balances := len(merge.Input) > 0 && merge.Input[0].Score > 0
	bytes, last, onlyLevel0 := describeMerge(merge)
	if balances && !onlyLevel0 && !slices.Contains(r.skipped, last) {
		r.unchecked.Store(bytes)
	}
}

// mergeFS returns the file system on which a merge creates its next file, or refuses the merge.
func (r *diskSpace) mergeFS(fs vfs.FS, closing <-chan struct{}) (vfs.FS, error) {
	if r.refused.Swap(false) { // Pebble may repeat a merge at once that was given up
		// The merge has just failed, so some room is missing even if its input would fit now.
		need := r.enoughFor(r.wanted.Load())
		r.postpone(max(need-min(need, r.free()), r.levelBytes/8), closing)
	}
	// The first table of the running merges decides what they leave free.
	if r.floor.Load() == 0 {
		r.floor.CompareAndSwap(0, max(r.leaveFree(), r.lastFloor.Load(), 1))
	}
	floor := r.floor.Load()
	if bytes := r.unchecked.Swap(0); bytes > 0 && r.free() < bytes+floor {
		return nil, errMergeTooLarge
	}
	return optionalFS{fs, r, floor}, nil
}

// mergeEnds notes whether the merge was given up for lack of space, so that the next one waits before it writes.
func (r *diskSpace) mergeEnds(merge pebble.CompactionInfo) {
	r.merges.Add(-1)
	bytes, last, onlyLevel0 := describeMerge(merge)
	if errors.Is(merge.Err, errMergeTooLarge) {
		r.skipped = append(r.skipped, last)
		return
	}
	r.skipped = nil
	givenUp := errors.Is(merge.Err, ErrNoRoom)
	if givenUp {
		r.refused.Store(true)
		r.wanted.Store(bytes)
		r.givenUp.Add(1)
		r.lastFloor.Store(0)
	} else if floor := r.floor.Load(); floor > 0 { // otherwise it has written no file
		r.lastFloor.Store(floor)
		r.givenUp.Store(0)
	}
	r.blocked.Store(givenUp && onlyLevel0)
}

// RefusedMerges returns how many merges in a row did not fit. The last one needs RoomToReclaim.
func (db *DB) RefusedMerges() int { return int(db.monitor.disk.givenUp.Load()) }

// MergesBlocked reports whether Pebble keeps repeating a merge that does not fit. Merge and FreeWaste then wait until
// the disk has RoomToReclaim.
func (db *DB) MergesBlocked() bool { return db.monitor.disk.blocked.Load() }
