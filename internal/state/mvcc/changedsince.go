package mvcc

import (
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// The history has a record for each change, numbered within its revision by sub. A change that is not superseded
// (overwritten within its revision) also has a version under a 'v' key. An 'o' record holds the sub of a put, unless
// that is 0 or the revision is in the stored unordered range. Each member deletes compacted data at its own pace
// ("local deleting"): versions up to at.walked, history up to at.dropped.

// ErrHistoryGone means that the history does not reach back to the requested revision, because a
// compaction has deleted it.
var ErrHistoryGone = errors.New("the history since that revision is no longer there")

// HasHistory returns nil if r, a view of a store, has the whole history after the revision since,
// and ErrHistoryGone if not.
func HasHistory(r store.Reader, since ident.Revision) error {
	at, err := readProgress(r)
	if err == nil && (historyPos{revision: since + 1}).before(at.dropped) {
		return ErrHistoryGone
	}
	return err
}

// ChangedSince looks up the versions of changedSinceBatch changes at a time, or of fewer if their keys
// have more than changedSinceBatchBytes bytes.
const (
	changedSinceBatch      = 4096
	changedSinceBatchBytes = 1 << 20
)

// ChangedSince calls visit for the records that were added to r, a view of a store, after revision since and up to
// revision to. It visits a part of the history, then the versions that this part created, in key order, then the next
// part. Values are not compressed.
//
// Versions that a compaction has deleted are left out. So the receiver has all versions that a read at or above the
// compacted revision needs, provided that it does the same compaction. key and value are valid until visit returns.
//
// The errors are ErrHistoryGone, before the first call of visit, those of visit and ctx, and failures of the store.
func ChangedSince(
	ctx context.Context, r store.Reader, since, to ident.Revision,
	visit func(key, value []byte) error,
) error {
	if err := HasHistory(r, since); err != nil {
		return err
	}
	progress, err := readProgress(r)
	if err != nil {
		return err
	}
	versions, err := openVersions(r, allKeys)
	if err != nil {
		return err
	}
	defer versions.Close()
	unordered, err := readUnordered(r)
	if err != nil {
		return err
	}
	if !unordered.open() { // the receiver must know for which revisions the store keeps sub revisions
		if err := visit(unorderedKey, unordered.encode()); err != nil {
			return err
		}
	}
	var keys []createdVersion
	size := 0
	visitVersions := func() error {
		err := eachVersionOf(versions, keys, progress, visit)
		clear(keys)
		keys, size = keys[:0], 0
		return errors.Join(err, ctx.Err())
	}
	err = store.Walk(r, historyBetween(since+1, to), "read the history", func(key, record []byte) error {
		c, err := readChange(key, record)
		if err != nil {
			return err
		}
		if err := visit(key, record); err != nil {
			return err
		}
		if !c.superseded {
			created := createdVersion{key: appendVersionKey(nil, c.key, c.at.revision)}
			if !c.deleted && !unordered.has(c.at.revision) {
				created.sub = c.at.sub
			}
			keys = append(keys, created)
			size += len(c.key)
		}
		if len(keys) >= changedSinceBatch || size >= changedSinceBatchBytes {
			return visitVersions()
		}
		return nil
	})
	if err != nil {
		return err
	}
	return visitVersions()
}

// createdVersion is the 'v' key of a version, and the number for its 'o' record, 0 if it has none.
type createdVersion struct {
	key []byte
	sub uint32
}

// eachVersionOf sorts keys, and calls visit with the store key and the decompressed value of each of these versions. If
// one has a sub revision, it also visits the record for that. A missing version is corruption, unless progress shows
// that a compaction may have deleted it.
func eachVersionOf(it *pebble.Iterator, keys []createdVersion, progress compactProgress, visit func(key, value []byte) error) error {
	slices.SortFunc(keys, func(a, b createdVersion) int { return store.Compare(a.key, b.key) })
	c := forwardSeeker{it: it}
	var buffer []byte
	for _, created := range keys {
		key := created.key
		if !c.seek(key) {
			if err := it.Error(); err != nil {
				return store.WrapRead("read versions of keys", err)
			}
			prefix, rev, _ := splitVersionKey(key)
			if !(historyPos{revision: rev}).before(progress.walked) {
				return corrupt("the history refers to a missing version of %q at revision %d", UserKey(prefix), rev)
			}
			continue
		}
		value, err := plainValue(storeCursor{it}, &buffer)
		if err != nil {
			return err
		}
		if err := visit(key, value); err != nil {
			return err
		}
		if created.sub > 0 {
			if err := visit(toggleOrderKey(key), appendSub(nil, created.sub)); err != nil {
				return err
			}
		}
	}
	return nil
}
