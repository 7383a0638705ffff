package mvcc

import (
	"context"

	"holdfast/internal/state/command"
)

// A deletion takes disk space until a compaction. Each key is written twice: in its tombstone and its history record.
const deletionKeyCopies = 2

// MostDeletionBytes returns an upper bound for the disk space that the deletion of all keys takes. It reads no file.
func (s *Store) MostDeletionBytes() int64 {
	c := s.Counts()
	return deletionKeyCopies*c.LiveBytes + c.LiveKeys*versionOverhead
}

// DeletionFits reports whether the deletion of these ranges takes at most room bytes of disk space, before compression.
// keys is the number of their first keys that fit. It reads no large value, and no key after those.
func (v *View) DeletionFits(ctx context.Context, ranges []command.Interval, room int64) (
	keys int64, fits bool, err error,
) {
	for _, iv := range ranges {
		err = v.each(ctx, iv, v.revision, v.store.head, func(row Row) bool {
			if room -= deletionKeyCopies*int64(len(row.Key())) + versionOverhead; room < 0 {
				return false
			}
			keys++
			return true
		})
		if err != nil || room < 0 {
			return keys, false, err
		}
	}
	return keys, true, nil
}
