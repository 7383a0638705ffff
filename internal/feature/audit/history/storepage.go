package history

import (
	"bytes"
	"context"
	"errors"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// The store has its versions by key, and its changes by revision. A scan by key reads all versions of the interval for
// one page. That suits a few keys, but paging through many would take quadratic time. This file has both ways.

// changesPerVersion is how many changes pageByRevision may read for each version of a page.
const changesPerVersion = 8

// pageByRevision fills a page from the changes of all keys, newest first. It returns nil if too few of them belong to
// the page, or if it reaches the compacted revision. It leaves first pages to pageByKey: their interval may have only a
// few versions, and one scan is no more than linear.
func (p *Reader) pageByRevision(ctx context.Context, q query) (*page, error) {
	if q.after.revision == 0 || q.interval.Shape == command.Point {
		return nil, nil
	}
	found, budget := &page{query: q}, changesPerVersion*q.limit
	// Otherwise each page of a large deletion would spend its budget before it gives up.
	if tooLarge, err := p.hasChanges(ctx, q.newestRevision(p.View.Revision()), budget); err != nil || tooLarge {
		return nil, err
	}
	deleted := map[string]bool{} // by the last change of each key in a revision, which is its version
	note := func(revision ident.Revision, isDeletion bool, key []byte) mvcc.Wanted {
		if budget--; q.interval.Contains(key) && !q.after.passed(key, revision) {
			deleted[string(key)] = isDeletion
		}
		return mvcc.NotWanted
	}
	for revision := q.newestRevision(p.View.Revision()); revision >= q.since && !found.more; revision-- {
		if revision <= max(p.View.Compacted(), 0) {
			return nil, nil
		}
		clear(deleted)
		if err := p.View.EachEvent(ctx, revision, 0, uint32(budget), note, nil); err != nil {
			return nil, err
		}
		// The revision may have more changes than were read. One without changes costs a seek too.
		if budget--; budget <= 0 {
			return nil, nil
		}
		for key, isDeletion := range deleted {
			found.offer([]byte(key), revision, isDeletion)
		}
	}
	return found, nil
}

// hasChanges reports whether the history has at least so many changes in a revision. It reads only one of them.
func (p *Reader) hasChanges(ctx context.Context, revision ident.Revision, count int) (has bool, err error) {
	note := func(ident.Revision, bool, []byte) mvcc.Wanted {
		has = true
		return mvcc.NotWanted
	}
	err = p.View.EachEvent(ctx, revision, uint32(count-1), uint32(count), note, nil)
	return has, err
}

// pageByKey fills a page from a scan of the interval's versions.
func (p *Reader) pageByKey(ctx context.Context, q query) (*page, error) {
	found, newest := &page{query: q}, q.newestRevision(p.View.Revision())
	for _, keys := range q.scanOrder(newest) {
		err := p.View.EachVersionOf(ctx, keys, func(key []byte, revision ident.Revision, deleted bool) error {
			// A page that is full of the newest revision is final, because that revision's versions come in their order.
			// So the pages of one large deletion do not scan all of its keys.
			if found.offer(key, revision, deleted); found.more && found.last().Revision == int64(newest) {
				return errLimit
			}
			return nil
		})
		if errors.Is(err, errLimit) {
			break
		} else if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// offer adds a version of the store, if the page wants it. It copies the key.
func (p *page) offer(key []byte, revision ident.Revision, deleted bool) {
	if p.wants(key, revision) {
		p.add(&holdfastpb.Version{Key: bytes.Clone(key), Revision: int64(revision), Deleted: deleted})
	}
}

// newestRevision returns the highest revision that an answer can have, in a store at the revision current.
func (q *query) newestRevision(current ident.Revision) ident.Revision {
	switch {
	case q.after.revision == 0:
		return current
	case len(q.after.key) == 0:
		return min(current, q.after.revision-1)
	}
	return min(current, q.after.revision)
}

// scanOrder divides the interval, so that the keys which can still have a version in the newest revision come first.
func (q *query) scanOrder(newest ident.Revision) []command.Interval {
	continuesNewest := q.after.revision == newest && len(q.after.key) > 0
	if !continuesNewest || q.interval.Shape == command.Point || !q.interval.Contains(q.after.key) {
		return []command.Interval{q.interval}
	}
	rest, passed := q.interval, q.interval
	rest.Start = q.after.key
	passed.Shape, passed.End = command.Span, q.after.key
	if passed.Empty() {
		return []command.Interval{rest}
	}
	return []command.Interval{rest, passed}
}
