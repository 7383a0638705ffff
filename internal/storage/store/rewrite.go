package store

import (
	"context"

	"github.com/cockroachdb/pebble/v2"
)

// To rewrite a key range is to merge all its tables, also those of the last level, and to copy their large values into
// new blob files. It changes no record, so it may fail or be interrupted at any point.

// rewriting is a rewrite that is under way. Pebble's callbacks read it.
type rewriting struct {
	pebble.KeyRange
	inline bool // the new tables hold their large values themselves
}

// rewrite rewrites a span of eachSpan, whose tables have this blob reference depth. Other writes may change the depth,
// and Pebble may divide the work differently, so some values may not be copied. Callers measure the result.
func (db *DB) rewrite(ctx context.Context, span pebble.KeyRange, depth int) error {
	// A merge writes new blob files if the depth is 0 or above the limit, and the lowest valid limit is 1. At that
	// depth the values first move into the tables, which makes it 0. They are just as readable there if the second step
	// fails.
	if depth == minBlobDepth {
		if err := db.rewriteTables(ctx, rewriting{span, true}); err != nil {
			return err
		}
	}
	return db.rewriteTables(ctx, rewriting{span, false})
}

// rewriteTables has Pebble write all tables of a span again, with their large values.
func (db *DB) rewriteTables(ctx context.Context, r rewriting) error {
	db.monitor.rewriting.Store(&r)
	defer db.monitor.rewriting.Store(nil)
	return db.mergeAllTables(ctx, r.KeyRange)
}

// mergeAllTables has Pebble write all tables of a span again, also those without deletions.
func (db *DB) mergeAllTables(ctx context.Context, span pebble.KeyRange) error {
	if err := db.SpaceToFlush(); err != nil {
		return err
	}
	if err := db.deleteRangeKeys(span); err != nil {
		return err
	}
	if err := db.Flush(); err != nil {
		return err
	}
	return db.mergeSpan(ctx, span, hasDeletions)
}

// deleteRangeKeys deletes nothing, because the store has no range keys. But the deletion overlaps the tables of the key
// range, so that merging it rewrites them. Pebble would otherwise leave the last level alone.
func (db *DB) deleteRangeKeys(keys pebble.KeyRange) (err error) {
	defer Recover(&err)
	// The bounds of range keys must have no suffix, so the range is widened to whole prefixes.
	start, end := keys.Start[:Split(keys.Start)], keys.End
	if prefix := end[:Split(end)]; len(prefix) < len(end) {
		end = immediateSuccessor(nil, prefix)
	}
	return WrapRead("mark tables for a merge", db.engine.RangeKeyDelete(start, end, pebble.NoSync))
}

// inlines reports whether a new table that begins with key must hold its large values itself. r may be nil.
func (r *rewriting) inlines(key []byte) bool {
	if r == nil || !r.inline {
		return false
	}
	return Compare(r.Start, key) <= 0 && Compare(key, r.End) < 0
}

// endsWith reports whether merge takes a part of the range into the last level. Earlier merges need not copy values,
// because this one would copy them again. r may be nil.
func (r *rewriting) endsWith(merge pebble.CompactionInfo) bool {
	if r == nil || merge.Output.Level != len(pebble.Options{}.Levels)-1 {
		return false
	}
	for _, level := range merge.Input {
		for _, t := range level.Tables {
			if Compare(t.Smallest.UserKey, r.End) < 0 && Compare(r.Start, t.Largest.UserKey) <= 0 {
				return true
			}
		}
	}
	return false
}
