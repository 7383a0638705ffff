package store

import (
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// A merge is a compaction of Pebble. A span is a key range whose tables have a bounded size.

// Merge has Pebble compact the store, one key range at a time so that little free space is needed. That frees the space
// of deleted records which no open snapshot sees. With Options.ManualCompactions it does nothing. The errors are
// ErrNoRoom, after all ranges that fit are done, that of ctx, and failures of the store.
func (db *DB) Merge(ctx context.Context) error {
	if db.manual {
		return nil
	}
	if err := db.merge(ctx, firstKey, lastKey); err != nil {
		return err
	}
	// Deletions that are in the last level already need a second pass. They are looked for only now, because the first
	// pass has waited for the compactions that Pebble had begun.
	return db.rewriteIfWasteful(ctx)
}

// rewriteIfWasteful rewrites all files if a quarter of their bytes are where Pebble may leave them for ever. These are
// deleted values in blob files, large values in tables, and tables of the last level with deletions, which Pebble moved
// there while a snapshot saw the deleted records.
func (db *DB) rewriteIfWasteful(ctx context.Context) error {
	levels, err := db.SSTables(pebble.WithProperties())
	if err != nil {
		return WrapRead("list the tables to merge", err)
	}
	blobs := db.Metrics().BlobFiles
	all := blobs.LiveSize
	waste := uint64(float64(all) * float64(blobs.ValueSize-blobs.ReferencedValueSize) / float64(blobs.ValueSize+1))
	if db.monitor.disk.scarce() {
		waste *= 4
	}
	for i, level := range levels {
		for _, t := range level {
			p := t.Properties
			large := db.monitor.blobs.Load() && t.Size > p.RawKeySize+(p.NumEntries+1)*LargeValueBytes*9/8
			deletes := i == len(levels)-1 && p.NumDeletions > 0 && !db.HasSnapshotBefore(SeqNum(t.LargestSeqNum+1))
			if all += t.Size; large || deletes {
				waste += t.Size
			}
		}
	}
	if waste == 0 || waste < all/4 {
		return nil
	}
	if err := db.SpaceToFlush(); err != nil {
		return err
	}
	db.monitor.copying.Add(1)
	defer db.monitor.copying.Add(-1)
	if err := db.deleteRangeKeys(); err != nil {
		return err
	}
	return db.merge(ctx, firstKey, lastKey)
}

// merge flushes the store and has Pebble compact the deletions in [start, limit) into the last level, span by span, so
// that little free space is needed. It returns ErrNoRoom if no remaining span fits on the disk.
func (db *DB) merge(ctx context.Context, start, limit []byte) error {
	db.monitor.spans.merging.Add(1)
	defer db.monitor.spans.merging.Add(-1)
	if _, err := db.FlushSeqNum(); err != nil {
		return err
	}
	var left []pebble.KeyRange
	for _, end := range append(slices.Clone(db.monitor.spans.ends(db.Flushes())), lastKey) {
		if end = slices.MinFunc([][]byte{end, limit}, Compare); Compare(start, end) < 0 {
			left = append(left, pebble.KeyRange{Start: start, End: end})
			start = end
		}
	}
	// A span that does not fit may fit after the others have freed their space.
	for len(left) > 0 {
		var refused []pebble.KeyRange
		var refusal error
		for _, span := range left {
			if err := db.mergeSpan(ctx, span); errors.Is(err, ErrNoRoom) {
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

// mergeSpan has Pebble compact a key range, if one of its tables above the last level has deletions.
func (db *DB) mergeSpan(ctx context.Context, span pebble.KeyRange) error {
	if err := errors.Join(ctx.Err(), db.monitor.err()); err != nil {
		return err
	}
	levels, err := db.SSTables(pebble.WithKeyRangeFilter(span.Start, span.End), pebble.WithProperties())
	if err != nil {
		return WrapRead("list the tables to merge", err)
	}
	deletes := func(t pebble.SSTableInfo) bool { return t.Properties.NumDeletions+t.Properties.NumRangeKeyDels > 0 }
	if !slices.ContainsFunc(slices.Concat(levels[:len(levels)-1]...), deletes) {
		return nil
	}
	if err := db.SpaceToFlush(); err != nil { // Compact flushes what was written meanwhile
		return err
	}
	return WrapRead("merge tables", db.Compact(ctx, span.Start, span.End, false))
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
func (db *DB) HasSnapshotBefore(m SeqNum) bool {
	s := db.Metrics().Snapshots
	return s.Count > 0 && s.EarliestSeqNum < pebble.SeqNum(m)
}

// Manual reports whether the store was opened with Options.ManualCompactions.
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
	b := Bytes{Files: usage(m), Versions: m.BlobFiles.LiveSize, Memtables: m.MemTable.Size}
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

// HoldMerges keeps Pebble from starting compactions by itself until release is called, unless much
// has gathered to be compacted or much of the store is garbage. It is for a caller that is about to
// delete most of the store, when compacting the old tables first would be wasted work. Compactions
// that are due start with the next flush or Merge after the release.
func (db *DB) HoldMerges() (release func()) {
	db.monitor.mergeHolds.Add(1)
	return func() { db.monitor.mergeHolds.Add(-1) }
}
