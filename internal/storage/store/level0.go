package store

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble merges level 0 when many of its tables overlap, or when it has hundreds of them. Ascending keys overlap
// little, so level 0 can grow to most of the store. A few wide tables then tie all of it into one merge. So the owner
// merges level 0 while that still fits.

// NeedsLevel0Merge reports whether the owner should call MergeLevel0.
func (db *DB) NeedsLevel0Merge() bool {
	if db.manual {
		return false
	}
	r, level0 := &db.monitor.disk, db.Metrics().Levels[0]
	size, room := uint64(level0.TablesSize), r.forMerges(r.free())
	// Flushes that overlap make at most this much, and Pebble merges those by itself.
	overlapping := uint64(level0.Sublevels) * db.monitor.memTableBytes
	return size > max(room/2, overlapping, 2*r.levelBytes) && size+r.levelBytes <= room
}

// MergeLevel0 merges the spans that have tables in level 0, if NeedsLevel0Merge. It frees no garbage, so a merge that
// does not fit is no error. The errors are that of ctx, and failures of the store.
func (db *DB) MergeLevel0(ctx context.Context) error {
	if !db.NeedsLevel0Merge() {
		return nil
	}
	inLevel0 := func(levels [][]pebble.SSTableInfo) bool { return len(levels[0]) > 0 }
	err := db.eachSpan(ctx, allKeys, func(span pebble.KeyRange) error { return db.mergeSpan(ctx, span, inLevel0) })
	if errors.Is(err, ErrNoRoom) {
		return nil
	}
	return err
}
