package node

import (
	"context"
	"fmt"

	"holdfast/internal/cluster/admission"
	"holdfast/internal/state/command"
)

// A deletion needs disk space in proportion to its keys, and frees none before a compaction. Once it is in the log it
// must be applied, also at each restart. So one that does not fit would stop every member until its disk is enlarged.
// The member that proposes it judges by its own disk, because the disks of a cluster are usually equal.

// On a disk that has lost half of its reserve, a deletion may still take one part in lastDeletionShare of the rest.
// Deleting may be the only way to make room.
const lastDeletionShare = 16

// mayLackRoomToDelete reports whether c deletes ranges, and the disk might be too full for that. It does not block.
func (s *Space) mayLackRoomToDelete(c *command.Command) bool {
	return c.Demand != nil && len(c.Demand.Deletes) > 0 && s.node.KV().MostDeletionBytes() > s.spareBytes.Load()
}

// checkDeletions returns ErrDeletionTooLarge if the ranges have too many keys for the free disk space. It may wait for
// the disk. Ranges that cannot be read pass, because the applier reports that failure.
func (s *Space) checkDeletions(ctx context.Context, ranges []command.Interval) error {
	view, err := s.node.KV().View()
	if err != nil {
		return nil //nolint:nilerr // see above
	}
	defer view.Close()
	db := view.DB()
	free := int64(db.Free()) - int64(db.Bytes().Memtables)
	// Half of the reserve is left to the compaction that must follow.
	room := max(free-int64(s.node.MinFreeBytes/2), free/lastDeletionShare, admission.MaxWriteBytes)
	if keys, fits, err := view.DeletionFits(ctx, ranges, room); err == nil && !fits {
		return fmt.Errorf("%w: each deleted key takes space until a compaction, and there is room for about %d. "+
			"Delete a smaller range, compact up to the latest revision, and repeat that; or enlarge the disk",
			ErrDeletionTooLarge, keys)
	}
	return ctx.Err()
}
