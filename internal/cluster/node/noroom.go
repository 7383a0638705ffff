package node

import (
	"context"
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

// Freeing garbage needs some free disk space itself. The default reserve is enough, but another program may have taken
// it. The member then waits, and tells the operator how much it lacks.

// After work did not fit, the reclaimer pauses for minNoRoomPause. Each further refusal doubles the pause.
const (
	minNoRoomPause = time.Second
	maxNoRoomPause = 5 * time.Minute
)

// noteRoom records in needs whether a job has ended for lack of disk space.
func (h *Handle) noteRoom(needs *atomic.Uint64, err error) {
	if errors.Is(err, store.ErrNoRoom) {
		needs.Store(h.DB.RoomToReclaim())
	} else {
		needs.Store(0)
	}
}

// missingRoom returns how many bytes the operator must free, so that the member can free its garbage.
func (h *Handle) missingRoom() uint64 {
	needs := max(h.sweepNeeds.Load(), h.reclaimNeeds.Load())
	if h.DB.MergesBlocked() && h.DB.Enter() == nil {
		needs = max(needs, h.DB.RoomToReclaim())
		h.DB.Leave()
	}
	if needs == 0 {
		return 0
	}
	return needs - min(needs, h.DB.Free())
}

// awaitRoom pauses the reclaimer after its work did not fit. The pause ends early when another attempt could succeed:
// there is more room, or versions after the revision swept were deleted, which makes the work smaller.
func (m maintenance) awaitRoom(swept ident.Revision) error {
	n := m.node
	defer wakeup.Signal(m.wakeReclaimer) // even if no work is due any more, it must clear reclaimNeeds
	m.noRoomPause = min(max(2*m.noRoomPause, minNoRoomPause), maxNoRoomPause)
	enough := min(m.DB.Free()+m.DB.LevelBytes()/16, m.DB.RoomToReclaim())
	for end := n.now() + m.noRoomPause; n.now() < end; {
		if err := clock.Sleep(m.ctx, n.Clock, minNoRoomPause); err != nil {
			return err
		}
		if m.DB.Free() >= enough || m.KV.DeletedRevision() > swept {
			m.reclaimNeeds.Store(0) // the next attempt decides anew
			break
		}
	}
	return nil
}

// AwaitReclaimed returns at once unless the disk is full. Otherwise it waits until the member has freed the space of
// all compactions so far, or has twice its reserve. With less, the remaining merges could fill the disk again for a
// moment. The errors are store.ErrNoRoom, ErrStopped and that of ctx.
func (n *Node) AwaitReclaimed(ctx context.Context) error {
	for full := n.Space.Verdict().DiskFull; ; full = n.Space.Verdict().DiskFull || n.SpareDiskBytes() < 0 {
		if done, err := n.reclaimed(full); done || err != nil {
			return err
		}
		if err := clock.Sleep(ctx, n.Clock, meterInterval); err != nil {
			return err
		}
	}
}

// reclaimed is one check of AwaitReclaimed.
func (n *Node) reclaimed(full bool) (bool, error) {
	h, err := n.Hold()
	if err != nil {
		return false, err
	}
	defer h.Release()
	if missing := h.missingRoom(); missing > 0 {
		missing += missing / 10 // the printed size is rounded, and must be enough
		return false, fmt.Errorf("%w to remove compacted data: free another %s on this member's disk, or enlarge it",
			store.ErrNoRoom, shell.Size(int64(missing)))
	}
	if n.Space.Verdict().Entries == space.NoEntries {
		return false, fmt.Errorf("%w: this member applies no compactions until you free space on its disk",
			store.ErrNoRoom)
	}
	if !full || n.Damaged() {
		return true, nil
	}
	// The order matters: the end of a sweep can make work due, and the reclaimer goes on when it is no longer due.
	swept := h.KV.Swept()
	used, err := h.KV.Space()
	wakeup.Signal(h.wakeMeter)
	if err != nil || !swept || used.Due || h.reclaiming.Load() {
		return false, err
	}
	if !n.Space.Verdict().DiskFull || uint64(used.Pinned) <= h.DB.ToleratedGarbage(uint64(used.Files)) {
		return true, nil
	}
	if h.garbage.Load().LastingPinned() == 0 {
		return false, nil // most reads end within moments
	}
	return false, fmt.Errorf("%w: a backup, a slow read or the archive still needs %s of compacted data",
		store.ErrNoRoom, shell.Size(used.Pinned))
}
