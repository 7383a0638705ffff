package mvcc

import (
	"cmp"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// After a compaction each member deletes the versions that no read can see. CompactStep does that in small batches;
// Rewrite is the faster way for a small store. The applier is the goroutine that applies committed entries. A tombstone
// marks a delete. An 'o' record holds the order of a version within its revision.

// These are the limits of Rewrite: the bytes of the live rows, and the changes that may arrive
// while they are read. Everything is committed in one batch, for which the applier waits.
const (
	rewriteBytes   = 8 << 20
	rewriteChanges = 1000
	rewriteSteps   = 16 // versions that are read between two calls of rest
)

// Rewrite does all the work of CompactStep at once, if the store is small and most of its versions
// are to be deleted. Otherwise it returns false and has changed nothing.
//
// One batch deletes all versions and 'o' records, and writes the remaining ones again. So a crash
// leaves nothing behind. The cost depends on what remains and not on what is deleted. That holds for
// Pebble as well, which drops whole tables, and readers have no deletion marks to step over. Without
// Rewrite, the row compaction takes 6 times as long, and a list after the compaction in the row versions
// 5 times the processor time.
//
// Readers do not wait. Rewrite calls pause to stop the applier, commits the batch, and calls resume
// to let the applier continue. It belongs to the caller of CompactStep. rest is called while the
// store is read. The error is a failure of the store or the error of pause.
func (s *Store) Rewrite(rest func(), pause func() (resume func(), err error)) (done bool, err error) {
	if done, err = s.rewrite(rest, pause); errors.Is(err, errBatchFull) {
		return false, nil
	}
	return done, err
}

// rewrite carries out a compaction in one batch, which deletes all versions as a range and writes those that stay
// again. done is false, and nothing has changed, unless the store is small and most versions go. pause stops the
// applying of entries while the last writes are added and the batch commits. rest may block between reads.
func (s *Store) rewrite(rest func(), pause func() (resume func(), err error)) (done bool, err error) {
	target := s.deletableRevision()
	if c := s.Counts(); target <= 0 || s.compaction.progress.done >= target || c.Versions < s.options.RewriteVersions || c.Versions < 2*c.LiveKeys || c.LiveBytes > rewriteBytes {
		return false, nil
	}
	view, err := s.View()
	if err != nil {
		return false, err
	}
	defer view.Close()
	if s.db.SpaceToFlush() != nil { // a large batch causes a flush
		return false, nil
	}
	r := rewriter{batch: s.db.NewBatch(), rest: rest, maxRows: s.Counts().Versions / 2, bytes: min(2*rewriteBytes, s.db.Free()/4)}
	defer r.batch.Close()
	if err := r.copy(s, view, target); err != nil {
		return false, store.WrapRead("read the versions that stay after a compaction", err)
	}
	// Most of what was written meanwhile is added before the applier is stopped.
	seen := s.Revision()
	if err := r.copyNewWrites(s, view.Revision(), seen, r.maxRows); err != nil {
		return false, store.WrapRead("read what was written during a compaction", err)
	}
	resume, err := pause()
	if err != nil {
		return false, err
	}
	defer resume()
	if err := r.copyNewWrites(s, seen, latest-1, rewriteChanges); err != nil {
		return false, store.WrapRead("read what was written during a compaction", err)
	}
	progress, start, end := s.finalProgress(target)
	progress.removed = s.counts[2].Load() - r.rows // all versions ever written, less those that stay
	if start != nil {
		if err := r.batch.DeleteRange(start, end, nil); err != nil {
			return false, store.WrapRead("drop the history below a compaction", err)
		}
	}
	if err := r.batch.Set(progressKey, appendProgress(nil, progress), nil); err != nil {
		return false, store.WrapRead("move the cursor of the compaction", err)
	}
	if err := store.Commit(r.batch); err != nil {
		return false, store.WrapRead("commit a compaction", err)
	}
	s.compaction.removedAtMerge.Store(progress.removed)
	s.compaction.setProgress(progress)
	return true, nil
}

// rewriter collects the versions that remain.
type rewriter struct {
	batch   *pebble.Batch
	rest    func()
	rows    int64
	maxRows int64
	bytes   uint64 // limit of the batch, whose flush must fit on the disk
}

// errBatchFull ends a rewrite whose batch has reached a limit.
var errBatchFull = errors.New("too many versions stay")

// keep adds the version of revision rev to the batch, with its 'o' record, or returns errBatchFull.
func (r *rewriter) keep(order *orderSearch, key, value []byte, rev ident.Revision) error {
	if r.rows++; r.rows >= r.maxRows || uint64(r.batch.Len()) >= r.bytes {
		return errBatchFull
	}
	if err := order.copy(r.batch, key, rev); err != nil {
		return err
	}
	return r.batch.Set(key, value, nil)
}

// copy starts the batch with a deletion of all versions and 'o' records, and adds those of v that remain after a
// compaction to target: for each key all later versions, and the last one up to target unless it is a tombstone. It
// fails if they exceed the limits of the batch.
func (r *rewriter) copy(s *Store, v *View, target ident.Revision) error {
	for _, family := range []byte{store.FamilyOrder, store.FamilyVersion} {
		lower, upper := store.FamilyBounds(family)
		if err := r.batch.DeleteRange(lower, upper, nil); err != nil {
			return err
		}
	}
	// The search reads a later state than v. That is safe, because only the caller deletes the records of v.
	order, err := s.newOrderSearch()
	if err != nil {
		return err
	}
	defer order.close()
	return walkVersions(context.Background(), v.snapshot, allKeys, v.revision, target, func(_ []byte, mod ident.Revision, at storeCursor) error {
		if r.rows%rewriteSteps == rewriteSteps-1 && r.rest != nil {
			r.rest()
		}
		row, err := at.ValueAndErr()
		return cmp.Or(err, r.keep(order, at.Key(), row, mod))
	})
}

// copyNewWrites adds the versions of the revisions in (after, to] to the batch, whose range deletion would otherwise
// lose them. It finds them through the history. It fails if there are more than maxChanges, or the batch is full.
func (r *rewriter) copyNewWrites(s *Store, after, to ident.Revision, maxChanges int64) error {
	order, err := s.newOrderSearch()
	if err != nil {
		return err
	}
	defer order.close()
	return walkChanges(context.Background(), s.db, after+1, to, func(c change) error {
		if maxChanges--; maxChanges < 0 {
			return errBatchFull
		}
		if c.superseded {
			return nil // the last change of the key in this revision has the version
		}
		key := appendVersionKey(nil, c.key, c.at.revision)
		row, closer, err := s.db.Get(key)
		if err != nil {
			return err
		}
		defer closer.Close()
		return r.keep(order, key, row, c.at.revision)
	})
}
