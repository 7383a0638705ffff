package maintenance

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/shell"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/storage/store"
)

// Freeing garbage needs some free disk space itself. The room for merges is enough, but another program may have
// taken it. The member then waits, and tells the operator how much it lacks.

// After work did not fit, the reclaimer pauses for minNoRoomPause. Each further refusal doubles the pause.
const (
	minNoRoomPause = time.Second
	maxNoRoomPause = 5 * time.Minute
)

// noteRoom records in needs whether a job has ended for lack of disk space.
func (j *Jobs) noteRoom(needs *atomic.Uint64, err error) {
	if errors.Is(err, store.ErrNoRoom) {
		needs.Store(j.db.RoomToReclaim())
	} else {
		needs.Store(0)
	}
}

// freesSpace reports whether a sweep, a purge or the reclaimer is at work.
func (j *Jobs) freesSpace() bool { return len(j.turn) > 0 || j.reclaiming.Load() }

// Merging returns space.Disk.Merging. The caller keeps the store open.
func (j *Jobs) Merging() int64 {
	// The order matters: the end of a sweep can make work due, and the reclaimer goes on when it is no longer due.
	working := j.freesSpace()
	used, _ := j.kv.Space() // the space meter reports a failure
	bytes := j.db.MergingBytes()
	// Deletions that nobody is going to merge have become a part of the store.
	if written, merged := j.db.Deletions(); working || used.Due || j.freesSpace() {
		bytes += written - merged
	}
	return int64(bytes)
}

// MissingRoom returns how many bytes the operator must free, so that the member can free its garbage.
func (j *Jobs) MissingRoom() uint64 {
	needs := max(j.sweepNeeds.Load(), j.reclaimNeeds.Load())
	// The jobs try all other merges before they give up, which can take minutes. The operator is told at once.
	waits := j.db.MergesBlocked() || j.db.RefusedMerges() > 0 && (j.freesSpace() || j.garbage.Load().Due)
	if waits && j.db.Enter() == nil {
		needs = max(needs, j.db.RoomToReclaim())
		j.db.Leave()
	}
	if needs == 0 {
		return 0
	}
	return needs - min(needs, j.db.Free())
}

// awaitRoom pauses the reclaimer after its work did not fit. The pause ends early when another attempt could succeed:
// there is more room, or versions after the revision swept were deleted, which makes the work smaller.
func (j *Jobs) awaitRoom(swept ident.Revision) error {
	defer wakeup.Signal(j.wakeReclaimer) // even if no work is due any more, it must clear reclaimNeeds
	j.noRoomPause = min(max(2*j.noRoomPause, minNoRoomPause), maxNoRoomPause)
	enough := min(j.db.Free()+j.db.LevelBytes()/16, j.db.RoomToReclaim())
	for end := j.c.Clock.Now() + j.noRoomPause; j.c.Clock.Now() < end; {
		if err := clock.Sleep(j.ctx, j.c.Clock, minNoRoomPause); err != nil {
			return err
		}
		if j.db.Free() >= enough || j.kv.DeletedRevision() > swept {
			j.reclaimNeeds.Store(0) // the next attempt decides anew
			break
		}
	}
	return nil
}

// Reclaimed reports whether waiting would free no more space. Unless full is set, that is so at once. It returns
// store.ErrNoRoom with advice if the member cannot free the space by itself. The caller keeps the store open.
func (j *Jobs) Reclaimed(full bool) (bool, error) {
	if missing := j.MissingRoom(); missing > 0 {
		missing += missing / 10 // the printed size is rounded, and must be enough
		return false, fmt.Errorf("%w to remove compacted data: free another %s on this member's disk, or enlarge it",
			store.ErrNoRoom, shell.Size(int64(missing)))
	}
	if j.c.Space().Entries == space.NoEntries {
		return false, fmt.Errorf("%w: this member applies no compactions until you free space on its disk",
			store.ErrNoRoom)
	}
	if !full || j.c.Damaged() {
		return true, nil
	}
	// The order matters: the end of a sweep can make work due, and the reclaimer goes on when it is no longer due.
	// The sweeper measures what it has deleted before its turn ends.
	swept := j.kv.Swept() && !j.namesDue() && len(j.turn) == 0
	used, err := j.kv.Space()
	wakeup.Signal(j.wakeMeter)
	if err != nil || !swept || used.Due || j.reclaiming.Load() {
		return false, err
	}
	if !j.c.Space().DiskFull || uint64(used.Pinned) <= j.db.ToleratedGarbage(uint64(used.Files)) {
		return true, nil
	}
	if j.garbage.Load().LastingPinned() == 0 {
		return false, nil // most reads end within moments
	}
	return false, fmt.Errorf("%w: a backup, a slow read or the archive still needs %s of compacted data",
		store.ErrNoRoom, shell.Size(used.Pinned))
}
