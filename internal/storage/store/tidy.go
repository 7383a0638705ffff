package store

import (
	"bytes"
	"context"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/wakeup"
)

// A deleted record leaves a mark, over which each scan steps until a merge removes it. Pebble merges only after many
// writes. So scans report their wasted steps, and Tidy merges their range when these have cost about as much as that.
const (
	minSkipped       = 256 // a scan with fewer wasted steps is not counted
	skippedPerResult = 8   // nor is one with fewer for each record that it has found
	tidySkipped      = 1 << 21
)

// NoteScan counts the deleted records that an iterator has stepped over since the last call. bounds returns its range.
func (db *DB) NoteScan(it *pebble.Iterator, bounds func() (lower, upper []byte)) {
	s := it.Stats()
	it.ResetStats()
	steps := func(kind pebble.IteratorStatsKind) int { return s.ForwardStepCount[kind] + s.ReverseStepCount[kind] }
	skipped := steps(pebble.InternalIterCall) - skippedPerResult*steps(pebble.InterfaceCall)
	if skipped < minSkipped || db.skipped.Add(int64(skipped)) < tidySkipped {
		return
	}
	db.skipped.Store(0)
	lower, upper := bounds()
	db.untidy.Store(&pebble.KeyRange{Start: bytes.Clone(lower), End: bytes.Clone(upper)})
	wakeup.Signal(db.NeedsTidy)
}

// Tidy runs the merges that reads need. It removes the marks of deleted records that scans have reported. Otherwise it
// moves large values into blob files, in a store that was upgraded, restored or received, and frees the copies that merges
// have left on a scarce disk. The errors are those of Merge.
func (db *DB) Tidy(ctx context.Context) error {
	if db.manual {
		return nil
	}
	if keys := db.untidy.Swap(nil); keys != nil {
		return db.merge(ctx, keys.Start, keys.End)
	}
	return db.rewriteIfWasteful(ctx)
}
