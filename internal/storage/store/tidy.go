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

// Steps returns how many records an iterator has stepped over since NoteScan, with the marks that it does not show.
func Steps(it *pebble.Iterator) int { return allSteps(it.Stats()) }

// allSteps includes the records under a range deletion. Pebble steps over those one by one while they share a memtable
// or a table with it, and counts them apart.
func allSteps(s pebble.IteratorStats) int {
	return s.ForwardStepCount[pebble.InternalIterCall] + s.ReverseStepCount[pebble.InternalIterCall] +
		int(s.InternalStats.PointsCoveredByRangeTombstones)
}

// Scanned returns the steps and seeks of all iterators that NoteScan has seen.
func (db *DB) Scanned() int64 { return db.scanned.Load() }

// NoteScan counts the deleted records that an iterator has stepped over since the last call. bounds returns its range.
func (db *DB) NoteScan(it *pebble.Iterator, bounds func() (lower, upper []byte)) {
	s := it.Stats()
	it.ResetStats()
	steps := func(kind pebble.IteratorStatsKind) int { return s.ForwardStepCount[kind] + s.ReverseStepCount[kind] }
	seeks := s.ForwardSeekCount[pebble.InternalIterCall] + s.ReverseSeekCount[pebble.InternalIterCall]
	db.scanned.Add(int64(allSteps(s) + seeks))
	skipped := steps(pebble.InternalIterCall) - skippedPerResult*steps(pebble.InterfaceCall)
	if skipped < minSkipped || db.skipped.Add(int64(skipped)) < tidySkipped {
		return
	}
	db.skipped.Store(0)
	lower, upper := bounds()
	db.untidy.Store(&pebble.KeyRange{Start: bytes.Clone(lower), End: bytes.Clone(upper)})
	wakeup.Signal(db.monitor.changed)
}

// NeedsTidy reports whether the owner should call Tidy.
func (db *DB) NeedsTidy() bool { return !db.manual && db.untidy.Load() != nil }

// Tidy removes the marks of deleted records that scans have reported. The errors are those of Merge.
func (db *DB) Tidy(ctx context.Context) error {
	if !db.NeedsTidy() {
		return nil
	}
	defer db.untidy.Store(nil) // scans that ran meanwhile have reported the same marks
	return db.merge(ctx, *db.untidy.Load())
}
