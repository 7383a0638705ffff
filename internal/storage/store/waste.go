package store

import (
	"cmp"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// There are two ways to free the waste in blob files. Rewriting spans (rewrite.go) also sorts the values by key, which
// makes lists cheaper. But a blob file may have values of all spans, and goes only after the last of them. So that way
// needs room for a second copy of all values. Shrinking files (shrink.go) needs room for one file.

// FreeWaste frees Garbage.Waste until it is no longer worth it. The errors are those of Merge.
func (db *DB) FreeWaste(ctx context.Context) error {
	if db.manual {
		return nil
	}
	bySpan := db.roomToCopyValues()
	refusal := db.eachSpan(ctx, allKeys, func(span pebble.KeyRange) error { return db.freeSpan(ctx, span, bySpan) })
	if refusal != nil && !errors.Is(refusal, ErrNoRoom) {
		return refusal
	}
	// The work goes on to half of the limits, so that the next few deletions do not start it again.
	err := db.shrinkBlobs(ctx, func() (bool, error) {
		if !db.canShrink {
			return true, nil
		}
		m := db.Metrics()
		if !bySpan && blobWaste(m) > usualWaste(m)/2 {
			return false, nil
		}
		return unreferencedBytes(m) <= db.ToleratedGarbage(currentBytes(m))/2, nil
	})
	if err := cmp.Or(err, refusal); err != nil {
		return err
	}
	return db.surveyTables()
}

// roomToCopyValues reports whether a second copy of the store fits above the reserve.
func (db *DB) roomToCopyValues() bool { return db.monitor.disk.spare() > currentBytes(db.Metrics()) }

// freeSpan rewrites a span, or only its tables, if that is worth it. Each span is surveyed only now, because the values
// that earlier spans have copied are waste in the blob files that they share with it.
func (db *DB) freeSpan(ctx context.Context, span pebble.KeyRange, copyValues bool) error {
	s, err := db.survey(span)
	if err != nil {
		return err
	}
	usual := max(s.size/wasteShare, blockBytes)
	// Writes or other programs may have taken the room since the first span.
	copyValues = copyValues && db.monitor.disk.spare() > s.size
	if copyValues && s.blobWaste+s.released > usual {
		return db.rewrite(ctx, span, s.depth)
	}
	size := currentBytes(db.Metrics())
	tolerated := part(db.ToleratedGarbage(size), s.size, size)
	if !copyValues {
		tolerated = min(tolerated, usual)
	}
	if s.released > tolerated/2 {
		return db.mergeAllTables(ctx, span)
	}
	return nil
}
