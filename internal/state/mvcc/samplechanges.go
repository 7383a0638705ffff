package mvcc

import (
	"context"
	"errors"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// sampleKeys is how many changes of one revision a sample has at most.
const sampleKeys = 100

// SampleChanges calls visit for the keys changed in about samples evenly spread revisions after since. every is the
// number of revisions that each sampled one represents. from is since, or the revision up to which compactions have
// deleted the history. key is valid until visit returns.
func (v *View) SampleChanges(ctx context.Context, since ident.Revision, samples int64, visit func(key []byte)) (from ident.Revision, every int64, err error) {
	if v.closed.Load() {
		return 0, 0, ErrClosed
	}
	at, err := readProgress(v.snapshot)
	if err != nil {
		return 0, 0, err
	}
	from = min(max(since, at.dropped.revision), v.revision)
	it, err := v.snapshot.NewIter(historyBetween(from+1, v.revision))
	if err != nil {
		return 0, 0, store.WrapRead("open an iterator over the history", err)
	}
	defer it.Close()
	every = max(int64(v.revision-from)/samples, 1)
	done := from
	for first := int64(from) + 1; first <= int64(v.revision) && ctx.Err() == nil; first += every {
		// A multiplicative hash picks the revision within each stride. A fixed offset would always sample the same
		// client if clients write in turn.
		next := ident.Revision(first + int64(uint64(first)*0x9e3779b97f4a7c15>>33)%every)
		ok := it.SeekGE(historyPos{revision: max(next, done+1)}.key())
		for keys := 0; ok && keys < sampleKeys; keys++ {
			change, err := changeAt(it)
			if err != nil {
				return 0, 0, err
			}
			if keys > 0 && change.at.revision != done {
				break
			}
			done = change.at.revision
			visit(change.key)
			ok = it.Next()
		}
	}
	return from, every, errors.Join(ctx.Err(), store.WrapRead("read the history", it.Error()))
}

// EachChanged calls visit for the key of each change after revision since. It returns
// ErrHistoryGone if a compaction has deleted some of them. key is valid until visit returns.
func (v *View) EachChanged(ctx context.Context, since ident.Revision, visit func(key []byte)) error {
	if v.closed.Load() {
		return ErrClosed
	}
	if err := HasHistory(v.snapshot, since); err != nil {
		return err
	}
	return walkChanges(ctx, v.snapshot, since+1, v.revision, func(c change) error {
		visit(c.key)
		return nil
	})
}
