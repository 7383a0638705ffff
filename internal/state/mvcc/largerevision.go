package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// One revision can delete millions of keys. The functions in this file read it without holding all its changes.

// EachEvent reads at most eventBatch events at a time, and about eventBatchBytes if their sizes are similar.
const (
	eventBatch      = 256
	eventBatchBytes = 1 << 20
)

// EachEvent calls visit for the events that History would return for the revision rev, which v must have, with a Sub in
// [from, to). want is HistoryQuery.Want. The error is that of ctx, or a failure of the store.
func (v *View) EachEvent(ctx context.Context, rev ident.Revision, from, to uint32, want func(ident.Revision, bool, []byte) Wanted, visit func(*Event)) error {
	portion := firstPortion
	h := historyRead{view: v, ctx: ctx, maxBytes: math.MaxInt}
	flush := func() error {
		if _, err := h.fetch(rev); err != nil {
			return err
		}
		for i := range h.events {
			visit(&h.events[i])
		}
		portion = min(eventBatch, len(h.events)*eventBatchBytes/(h.bytes+1))
		h.events, h.bytes = h.events[:0], 0
		return ctx.Err()
	}
	subs := &pebble.IterOptions{LowerBound: historyPos{rev, from}.key(), UpperBound: historyPos{rev, to}.key()}
	err := store.Walk(v.snapshot, subs, "read the history", func(key, record []byte) error {
		c, err := readChange(key, record)
		if err != nil {
			return err
		}
		wanted := want(rev, c.deleted, c.key)
		if wanted == NotWanted {
			return nil
		}
		if err := h.addEvent(c, wanted == WantPrevKV); err != nil || len(h.events) < portion {
			return err
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}

// SortedVersions is NewVersions for the single revision rev, in the order of keys. rev must not be below CompleteFrom.
func SortedVersions(
	ctx context.Context, r store.Reader, rev ident.Revision,
	visit func(prefix, row []byte) error,
) error {
	versions, err := openVersions(r, allKeys)
	if err != nil {
		return err
	}
	defer versions.Close()
	var prefix []byte
	return walkByKey(ctx, r, rev, func(c change) error {
		prefix = appendPrefix(prefix[:0], c.key)
		switch {
		case c.superseded:
			return nil
		case c.deleted:
			return visit(prefix, nil)
		}
		put := []createdVersion{{key: appendVersionKey(nil, c.key, rev)}}
		return eachVersionOf(versions, put, compactProgress{}, func(_, row []byte) error { return visit(prefix, row) })
	})
}

// walkByKey calls visit for the changes of a revision in the order of keys. It merges the runs of ascending keys in the
// history. The deletion of a range or of a lease is one run, so the size of a request limits their number.
func walkByKey(ctx context.Context, r store.Reader, rev ident.Revision, visit func(change) error) error {
	var heads []change // the next change of each run
	var previous []byte
	err := walkChanges(ctx, r, rev, rev, func(c change) error {
		if len(heads) == 0 || bytes.Compare(c.key, previous) < 0 {
			heads = append(heads, change{at: c.at, key: bytes.Clone(c.key)})
		}
		previous = append(previous[:0], c.key...)
		return nil
	})
	if err != nil {
		return err
	}
	it, err := r.NewIter(historyBetween(rev, rev))
	if err != nil {
		return store.WrapRead("read the history", err)
	}
	defer it.Close()
	byKey := func(a, b change) int { return bytes.Compare(a.key, b.key) }
	slices.SortFunc(heads, byKey)
	for len(heads) > 0 && it.Error() == nil {
		from := heads[0].at
		heads, previous = heads[1:], previous[:0]
		for ok := it.SeekGE(from.key()); ok; ok = it.Next() {
			c, err := changeAt(it)
			if err != nil {
				return err
			}
			if bytes.Compare(c.key, previous) < 0 { // this run has ended
				break
			}
			if i, _ := slices.BinarySearchFunc(heads, c, byKey); i > 0 { // another run has a lower key
				heads = slices.Insert(heads, i, change{at: c.at, key: bytes.Clone(c.key)})
				break
			}
			if err := cmp.Or(visit(c), ctx.Err()); err != nil {
				return err
			}
			previous = append(previous[:0], c.key...)
		}
	}
	return store.WrapRead("read the history", it.Error())
}
