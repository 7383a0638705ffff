package leadertask

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/integrity"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
)

// Comparer compares the keys of the members.
type Comparer interface {
	// CompareHashes asks all members for the hash of their keys at a revision; 0 means the latest.
	CompareHashes(ctx context.Context, rev ident.Revision) (integrity.Comparison, error)
	// RaiseCorruptAlarms raises the CORRUPT alarm against the members that differ.
	RaiseCorruptAlarms(ctx context.Context, c integrity.Comparison) error
}

// checkTimeout is how long one comparison may take. Every member reads all its keys for it.
const checkTimeout = 10 * time.Minute

// CompareKeys compares the keys of all members at each interval while this member leads. It finds what a store has
// lost after it was written. The effects of entries are compared continuously by their digest (package integrity).
func (t Tasks) CompareKeys(ctx context.Context, with Comparer, every time.Duration) {
	clock.Every(ctx, t.Clock, every, func() { t.compare(ctx, with, 0) })
}

// CompareCompactions compares the members' key hashes at the last compacted revision, at each interval while this
// member leads. Each such revision is compared once, or again if a member did not answer for it.
func (t Tasks) CompareCompactions(ctx context.Context, with Comparer, every time.Duration) {
	var compared ident.Revision
	clock.Every(ctx, t.Clock, every, func() {
		at := t.Node.Applied().Compacted
		if at <= compared {
			return
		}
		if result, ok := t.compare(ctx, with, at); ok && len(result.Unanswered) == 0 {
			compared = at
		}
	})
}

// compare compares the members and raises CORRUPT for those that differ. ok is false if this member
// does not lead or the comparison failed.
func (t Tasks) compare(ctx context.Context, with Comparer, rev ident.Revision) (result integrity.Comparison, ok bool) {
	if !t.leads() {
		return integrity.Comparison{}, false
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	result, err := with.CompareHashes(ctx, rev)
	if err == nil && len(result.Differ) > 0 {
		err = with.RaiseCorruptAlarms(ctx, result)
	}
	switch {
	case err != nil && !errors.Is(err, context.Canceled):
		t.Logger.Warn("could not compare the members' data", zap.Error(err))
		return result, false
	case err != nil:
		return result, false
	}
	t.Logger.Info("compared the members' data", zap.Int64("revision", int64(result.Revision)), zap.Stringers("agreed", result.Agreed),
		zap.Stringers("differ", result.Differ), zap.Stringers("silent", result.Unanswered))
	return result, true
}
