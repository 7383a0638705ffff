package store

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// A merge is a compaction of Pebble. A span is a key range whose tables have a bounded size.

// Merge has Pebble merge all deletions into the last level, one span at a time so that little free space is needed.
// That frees the space of the deleted records, or turns it into Garbage. With Options.ManualCompactions it does
// nothing. The errors are ErrNoRoom, after all spans that fit are done, that of ctx, and failures of the store.
func (db *DB) Merge(ctx context.Context) error {
	if db.manual {
		return nil
	}
	written, _ := db.Deletions() // later ones may miss the merge
	if err := db.merge(ctx, allKeys); err != nil {
		return err
	}
	db.monitor.deletions.merged.Store(written)
	return db.surveyTables()
}

// MergeUnlessFree calls Merge unless this many bytes are free, with ample room beyond them. A merge that does not fit
// is no error: the caller has no other way to make room, and its work may fit anyway.
func (db *DB) MergeUnlessFree(bytes uint64) error {
	if db.Free() >= bytes+scarceLevels*db.LevelBytes() {
		return nil
	}
	if err := db.Merge(context.Background()); !errors.Is(err, ErrNoRoom) {
		return err
	}
	return nil
}

// merge flushes the store and merges the deletions of a key range into the last level.
func (db *DB) merge(ctx context.Context, keys pebble.KeyRange) error {
	// The flush happens within eachSpan, so that its tables end where the spans end.
	flush := sync.OnceValues(db.FlushSeqNum)
	return db.eachSpan(ctx, keys, func(span pebble.KeyRange) error {
		if _, err := flush(); err != nil {
			return err
		}
		return db.mergeSpan(ctx, span, hasDeletions)
	})
}

// eachSpan divides a key range into spans and calls do for each. Meanwhile new tables end where these spans end, and
// other calls wait. It returns ErrNoRoom if do returns that for all remaining spans.
func (db *DB) eachSpan(ctx context.Context, keys pebble.KeyRange, do func(span pebble.KeyRange) error) error {
	left, finish, err := db.monitor.spans.begin(ctx, keys)
	if err != nil {
		return err
	}
	defer finish()
	// A span that does not fit may fit after the others have freed their space.
	for len(left) > 0 {
		var refused []pebble.KeyRange
		var refusal error
		for _, span := range left {
			if err := errors.Join(ctx.Err(), db.monitor.err(), db.measureRoom()); err != nil {
				return err
			}
			if err := do(span); errors.Is(err, ErrNoRoom) {
				refused, refusal = append(refused, span), err
			} else if err != nil {
				return err
			}
		}
		if len(refused) == len(left) {
			return refusal
		}
		left = refused
	}
	return nil
}

// hasDeletions reports whether a table above the last level has deletions.
func hasDeletions(levels [][]pebble.SSTableInfo) bool {
	deletes := func(t pebble.SSTableInfo) bool { return t.Properties.NumDeletions+t.Properties.NumRangeKeyDels > 0 }
	return slices.ContainsFunc(slices.Concat(levels[:len(levels)-1]...), deletes)
}

// mergeSpan has Pebble compact a key range, if due accepts its tables.
func (db *DB) mergeSpan(ctx context.Context, span pebble.KeyRange, due func([][]pebble.SSTableInfo) bool) error {
	levels, err := db.SSTables(pebble.WithKeyRangeFilter(span.Start, span.End), pebble.WithProperties())
	if err != nil {
		return WrapRead("list the tables to merge", err)
	}
	if !due(levels) {
		return nil
	}
	if err := db.SpaceToFlush(); err != nil { // Compact flushes what was written meanwhile
		return err
	}
	return WrapRead("merge tables", db.Compact(ctx, span.Start, lastBound(span, slices.Concat(levels...)), false))
}

// lastBound returns the highest first or last key of a table inside span, or else the end of span. Compact includes its
// end, so with the end of the span it would also merge the first tables of the next one.
func lastBound(span pebble.KeyRange, tables []pebble.SSTableInfo) []byte {
	last := span.Start
	for _, t := range tables {
		for _, key := range [][]byte{t.Smallest.UserKey, t.Largest.UserKey} {
			if Compare(last, key) < 0 && Compare(key, span.End) < 0 {
				last = key
			}
		}
	}
	if Compare(last, span.Start) == 0 {
		return span.End
	}
	return last
}

// SeqNum is a position in the order of a store's commits.
type SeqNum pebble.SeqNum

// FlushSeqNum flushes the store and returns the sequence number after everything that was committed before the
// call. The errors are ErrNoRoom and failures of the store.
func (db *DB) FlushSeqNum() (SeqNum, error) {
	if err := db.SpaceToFlush(); err != nil {
		return 0, err
	}
	if err := db.Flush(); err != nil {
		return 0, err
	}
	levels, err := db.SSTables()
	var last pebble.SeqNum
	for _, t := range slices.Concat(levels...) {
		last = max(last, t.LargestSeqNum)
	}
	return SeqNum(last + 1), WrapRead("list the tables", err)
}

// HasSnapshotBefore reports whether a Pebble snapshot older than m is open. Merges then keep the records that it sees.
func (db *DB) HasSnapshotBefore(m SeqNum) bool { return oldestSnapshot(db.Metrics()) < m }

// oldestSnapshot returns the position of the oldest open snapshot. Without one, the result is after all commits.
func oldestSnapshot(m *pebble.Metrics) SeqNum {
	if m.Snapshots.Count == 0 {
		return math.MaxUint64
	}
	return SeqNum(m.Snapshots.EarliestSeqNum)
}

// Manual reports whether the store was opened with Options.ManualCompactions, and without ManualReclaims.
func (db *DB) Manual() bool { return db.manual }

// Bytes is the size of a store on disk and in memory.
type Bytes struct {
	Files     uint64 // everything on disk; see Usage
	Versions  uint64 // current tables that have versions of keys, and blob files
	Others    uint64 // the other current tables
	Memtables uint64 // memory for what is not flushed yet
}

// Bytes returns the size of the store. It reads no file. Metrics may ask at any time, so it may be
// called during and after Close, and returns zeros then.
func (db *DB) Bytes() Bytes {
	if db.Enter() != nil {
		return Bytes{}
	}
	defer db.Leave()
	m := db.Metrics()
	b := Bytes{Files: db.usage(m), Versions: m.BlobFiles.LiveSize, Memtables: m.MemTable.Size}
	levels, _ := db.SSTables() // it fails only for tables that are not on a local disk
	for _, level := range levels {
		for i := range level {
			if t := &level[i]; t.Smallest.UserKey[0] <= FamilyVersion && t.Largest.UserKey[0] >= FamilyVersion {
				b.Versions += t.Size
			} else {
				b.Others += t.Size
			}
		}
	}
	return b
}
