package mvcc

import (
	"context"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// This file reads versions of keys for the archive, the continuous backup. A version is named by the prefix, which all
// store keys of one user key share, and the revision. Its value is a row (an encoded KeyValue) or, for a delete, a
// tombstone. The history has a record for each change; a superseded one was overwritten within its revision.

// AppendVersion appends the store's key of the version at revision rev.
func AppendVersion(dst, prefix []byte, rev ident.Revision) []byte {
	return appendSuffix(append(dst, prefix...), rev)
}

// NewVersions calls visit for the versions that were added to r, a view of a store, after revision since and up to
// revision to. The row is nil if the key was deleted. Versions that a compaction has deleted are left out; see
// CompleteFrom. The order is by key within batches of revisions (see ChangedSince), and a delete may be visited before
// puts of earlier revisions. prefix and row are valid until visit returns. The errors are those of ChangedSince.
func NewVersions(
	ctx context.Context, r store.Reader, since, to ident.Revision,
	visit func(prefix []byte, rev ident.Revision, row []byte) error,
) error {
	var prefix []byte
	return ChangedSince(ctx, r, since, to, func(key, value []byte) error {
		if key[0] == store.FamilyHistory {
			c, _ := readChange(key, value) // ChangedSince has checked it
			if !c.deleted || c.superseded {
				return nil
			}
			prefix = appendPrefix(prefix[:0], c.key)
			return visit(prefix, c.at.revision, nil)
		}
		if key[0] != store.FamilyVersion || len(value) == tombstoneLen {
			return nil // the archive keeps no order of changes, and the deletes were visited with the history
		}
		of, rev, _ := splitVersionKey(key)
		return visit(of, rev, value)
	})
}

// LatestVersions calls visit for the row that each key had at revision at, in the order of keys. r is
// a view of a store in which that revision can be read. prefix and row are valid until visit returns.
// The errors are those of visit and ctx, and failures of the store.
func LatestVersions(
	ctx context.Context, r store.Reader, at ident.Revision,
	visit func(prefix []byte, rev ident.Revision, row []byte) error,
) error {
	return walkValues(ctx, r, at, at, visit)
}

// CompleteFrom returns the lowest revision at which r, a view of a store, still has every version that a read needs.
// Compacted versions are deleted in the background, so it may be below the compacted revision, and is never above it.
func CompleteFrom(r store.Reader) (ident.Revision, error) {
	progress, err := readProgress(r)
	if err != nil {
		return 0, err
	}
	if progress.walked.sub == 0 { // deleting has stopped before the first change of this revision
		return max(progress.walked.revision-1, 0), nil
	}
	return progress.walked.revision, nil
}
