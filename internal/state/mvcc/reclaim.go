package mvcc

import (
	"context"
	"errors"

	"holdfast/internal/storage/store"
)

// After a compaction one goroutine deletes the invisible versions of keys (CompactStep). Their disk space is freed only
// when Pebble rewrites its tables, which is called a merge here. s.replaced estimates the bytes of replaced versions:
// garbage is deleted and not merged yet, history is not deleted yet.

const (
	// versionOverhead is about what a version takes in tables in addition to its row, in bytes.
	versionOverhead = 64
	// smallStoreBytes is the maximum size of the rows that stay, history included, for which ReclaimIfSmall merges.
	smallStoreBytes = 64 << 20
	// Reclaim pays if deleted rows have at least minGarbageBytes bytes, and are at least one part in
	// garbageShare of all rows.
	minGarbageBytes = 256 << 10
	garbageShare    = 8
)

// Sizes say how large a store is, in bytes. Disk is never below InUse, and InUse never below Live.
type Sizes struct {
	Disk  int64 // the files, or InUse if that is more: data may be compressed, or not flushed yet
	InUse int64 // live rows, history that is not compacted, and all other records; an estimate
	Live  int64 // the latest versions of the keys that are not deleted, uncompressed
}

// Sizes returns the sizes of the store. It reads no file.
func (s *Store) Sizes() Sizes {
	c, b := s.Counts(), s.db.Bytes()
	_, history := s.replaced.split(s.DeletedRevision())
	versions := min(c.LiveBytes+history+c.Versions*versionOverhead, int64(b.Versions+b.Memtables))
	used := max(versions+int64(b.Others), c.LiveBytes)
	return Sizes{Disk: max(int64(b.Files), used), InUse: used, Live: c.LiveBytes}
}

// isSmall reports whether little stays of the store when everything compacted is deleted.
func (s *Store) isSmall() bool {
	_, history := s.replaced.split(s.deletableRevision())
	return s.Counts().LiveBytes+history <= smallStoreBytes
}

// mostlyDeleted reports whether more versions were deleted since the last merge than are left.
func (s *Store) mostlyDeleted() bool {
	return s.compaction.removed.Load()-s.compaction.removedAtMerge.Load() > s.Counts().Versions
}

// ReclaimIfSmall merges the tables if the store is small and more versions were deleted since the last time than are
// left. Without that, lists would step over the deletion marks until Pebble compacts them. In a small store, which
// fills no table, that may take long. ReclaimIfSmall belongs to the caller of CompactStep, after the last step.
func (s *Store) ReclaimIfSmall(ctx context.Context) {
	if !s.db.Manual() && s.isSmall() && s.mostlyDeleted() {
		// Reclaim does what is left. Failures go to the owner of the store.
		_ = s.Reclaim(ctx, nil)
	}
}

// NeedsReclaim reports whether deleted versions take so much disk space that Reclaim pays.
func (s *Store) NeedsReclaim() bool {
	garbage, history := s.replaced.split(s.DeletedRevision())
	return garbage >= minGarbageBytes && (garbage*garbageShare >= garbage+history+s.Counts().LiveBytes || s.mostlyDeleted())
}

// Reclaim frees the disk space of deleted versions by compacting Pebble's tables, which Pebble alone would do only
// after further writes. Versions that an open snapshot sees stay. If wait is not nil, it is called until no such
// snapshot is open. The errors are those of wait and of store.DB.Merge.
func (s *Store) Reclaim(ctx context.Context, wait func() error) error {
	deleted, removed := s.DeletedRevision(), s.compaction.removed.Load()
	seqNum, err := s.db.FlushSeqNum()
	if err != nil {
		return err
	}
	pinned := s.db.HasSnapshotBefore(seqNum)
	for ; pinned && wait != nil; pinned = s.db.HasSnapshotBefore(seqNum) {
		if err := wait(); err != nil {
			return err
		}
	}
	if err := s.db.Merge(ctx); err != nil {
		return err
	}
	s.compaction.removedAtMerge.Store(removed)
	if !pinned {
		s.replaced.freed(deleted)
	}
	return nil
}

// MakeRoom keeps the deletions of a compaction from filling the disk: they take space until Pebble's tables are merged,
// and a flush that does not fit stops the member. It merges once they amount to a quarter of the free space. After
// store.ErrNoRoom the caller must wait and ask again. The other errors are those of Reclaim.
func (s *Store) MakeRoom(ctx context.Context) error {
	if s.db.Manual() || uint64(s.compaction.bytesSinceMerge) <= s.db.Free()/4 {
		return nil
	}
	err := s.Reclaim(ctx, nil)
	if err == nil || errors.Is(err, store.ErrNoRoom) {
		// More deletions make the merges smaller, so they go on even if a merge did not fit.
		err = s.db.SpaceToFlush()
	}
	if err == nil {
		s.compaction.bytesSinceMerge = 0
	}
	return err
}
