package store

import (
	"context"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// A store that was upgraded, restored or received has its large values in tables, where each scan of keys reads them.
// The properties of a table do not show large values between small ones. So each store is read once.

// separatedKey is an empty record. It says that the store has been searched for large values in tables. It is written
// without a sync; if a crash loses it, the store is read once more.
var separatedKey = LocalKey("separated")

const (
	separateShare = 8  // a span is rewritten if large values are more than one part in this many of its tables
	separateTries = 3  // how often, if other writes keep the rewrite from moving them
	separateSteps = 64 // records that are read between two calls of rest
)

// separation is the progress of SeparateStep.
type separation struct {
	done atomic.Bool
	next []byte // the key at which the next step begins; nil before the first
}

// NeedsSeparating reports whether the owner should call SeparateStep. That frees nothing, so it waits while it would
// use the reserve.
func (db *DB) NeedsSeparating() bool {
	if db.manual || !db.monitor.blobs.Load() || db.separation.done.Load() {
		return false
	}
	return db.monitor.disk.spare() >= db.MergeSpace()
}

// SeparateStep moves the large values of the next span into blob files. rest is called between reads, and may block.
// Only one goroutine may call SeparateStep. The errors are those of Merge.
func (db *DB) SeparateStep(ctx context.Context, rest func()) (err error) {
	defer Recover(&err)
	s := &db.separation
	if s.next == nil {
		if _, found, err := Get(db, separatedKey, "read whether large values are separated"); found || err != nil {
			s.done.Store(found)
			return err
		}
		s.next = firstKey
	}
	keys := db.monitor.spans.divide(pebble.KeyRange{Start: s.next, End: lastKey})[0]
	err = db.eachSpan(ctx, keys, func(span pebble.KeyRange) error { return db.separate(ctx, span, rest) })
	if err != nil {
		return err
	}
	if s.next = keys.End; Compare(s.next, lastKey) < 0 {
		return nil
	}
	s.done.Store(true)
	return WrapRead("record that large values are separated", db.Set(separatedKey, nil, pebble.NoSync))
}

// separate rewrites a span if its tables have many large values.
func (db *DB) separate(ctx context.Context, span pebble.KeyRange, rest func()) error {
	for range separateTries {
		large, all, err := db.inlineBytes(ctx, span, rest)
		if err != nil || large*separateShare <= all {
			return err
		}
		s, err := db.survey(span)
		if err != nil {
			return err
		}
		if err := db.rewrite(ctx, span, s.depth); err != nil {
			return err
		}
	}
	return nil
}

// inlineBytes returns the size of the large values in the tables of a span, and that of all their records.
func (db *DB) inlineBytes(ctx context.Context, span pebble.KeyRange, rest func()) (large, all int64, err error) {
	const doing = "look for large values in tables"
	// Memtables are left out, because their flush separates the values.
	it, err := db.NewIter(&pebble.IterOptions{
		LowerBound: span.Start, UpperBound: span.End, OnlyReadGuaranteedDurable: true,
	})
	if err != nil {
		return 0, 0, WrapRead(doing, err)
	}
	defer it.Close()
	for ok, n := it.First(), 1; ok; ok, n = it.Next(), n+1 {
		if n%separateSteps == 0 {
			if rest(); ctx.Err() != nil {
				return 0, 0, ctx.Err()
			}
		}
		all += int64(len(it.Key()))
		value := it.LazyValue()
		if value.Fetcher != nil && value.Fetcher.BlobFileID != 0 {
			continue
		}
		all += int64(value.Len())
		if value.Len() >= LargeValueBytes {
			large += int64(value.Len())
		}
	}
	return large, all, WrapRead(doing, it.Error())
}
