package mvcc

import (
	"context"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// Walk steps over the keys of an interval as they were at one revision. It is for readers that read many keys and
// return few, so the rows are not copied. A long walk holds a scan slot, a place in the semaphore that limits large
// reads. One goroutine uses a Walk.
type Walk struct {
	ctx      context.Context
	view     *View
	interval command.Interval
	scan     scan
	throttle scanThrottle
	row      Row
	failure  error
}

// renewSteps is after how many keys a walk opens a new iterator, so that it does not keep files and
// memtables that the store has replaced meanwhile.
const renewSteps = 1 << 18

// Walk returns a walk over the keys of iv at revision rev, or at that of v if rev is 0. It is
// positioned before the first key. The caller closes it before v. The errors are those of Range.
func (v *View) Walk(ctx context.Context, iv command.Interval, rev ident.Revision) (*Walk, error) {
	rev, err := resolveRevision(rev, v.revision, v.compacted)
	if err != nil {
		return nil, err
	}
	w := &Walk{ctx: ctx, view: v, interval: iv, scan: scan{rev: rev}, throttle: scanThrottle{slots: v.store.scanSlots}}
	lower, upper := bounds(iv)
	w.scan.skipper = v.store.newSkipper(lower, upper, rev)
	return w, w.open()
}

func (w *Walk) open() error {
	it, err := w.view.open(w.interval)
	if err == nil {
		w.scan.it = storeCursor{it}
	}
	return err
}

// Revision returns the revision at which w reads.
func (w *Walk) Revision() ident.Revision { return w.scan.rev }

// Seek moves to the first key that is not below from. It reports whether there is one.
func (w *Walk) Seek(from []byte) bool {
	if !w.step() {
		return false
	}
	w.scan.seek = appendPrefix(w.scan.seek[:0], from)
	return w.read(w.scan.skipInvisible(w.scan.it.SeekGE(w.scan.seek)))
}

// Next moves to the next key, and reports whether there is one. Seek or Next must have found the current one.
func (w *Walk) Next() bool {
	return w.step() && w.read(w.scan.next())
}

// step is called before each move, and reports whether the walk can go on. It lets other reads run. Every renewSteps
// keys it reopens the iterator at the same position, so that Pebble can free replaced tables.
func (w *Walk) step() bool {
	if w.failure != nil {
		return false
	}
	if w.failure = w.throttle.step(w.ctx); w.failure != nil || w.throttle.steps%renewSteps != 0 || !w.row.Exists() {
		return w.failure == nil
	}
	at := appendVersionKey(nil, w.row.Key(), w.scan.mod)
	w.failure = closeVersions(w.scan.it)
	w.scan.it = nil
	if w.failure == nil {
		w.failure = w.open()
	}
	return w.failure == nil && w.scan.it.SeekGE(at)
}

// read decodes the row that the scan has found.
func (w *Walk) read(found bool) bool {
	w.row = Row{}
	if !found {
		return false
	}
	w.row, w.failure = w.scan.row()
	return w.failure == nil
}

// Row returns the current row. It is valid until w moves.
func (w *Walk) Row() Row { return w.row }

// ReleaseSlot releases the scan slot before a pause, so that other large reads can run.
func (w *Walk) ReleaseSlot() { w.throttle.release() }

// Err returns why w has ended before the end of its interval: the error of the context, or a failure of the store.
func (w *Walk) Err() error {
	if w.failure != nil || w.scan.it == nil {
		return w.failure
	}
	return w.scan.err()
}

// Close releases the iterator.
func (w *Walk) Close() error {
	w.throttle.release()
	if w.scan.it == nil {
		return nil
	}
	return closeVersions(w.scan.it)
}

// EstimateKeys returns the approximate number of keys in iv, without reading them. It is exact for all keys together,
// and where earlier scans have left the count in rangeCounts. Otherwise it supposes that all keys take the same space
// on disk.
func (v *View) EstimateKeys(iv command.Interval) (int64, error) {
	if v.closed.Load() {
		return 0, ErrClosed
	}
	s := v.store
	var to []byte
	if iv.Shape == command.Span {
		to = iv.End
	}
	if keys, gaps, ok := s.rangeCounts.count(iv.Start, to, v.revision); ok && len(gaps) == 0 {
		return keys, nil
	}
	live := s.Counts().LiveKeys
	part, err := s.diskUsage(bounds(iv))
	if err != nil {
		return 0, err
	}
	whole, err := s.diskUsage(store.FamilyBounds(store.FamilyVersion))
	if err != nil || whole == 0 {
		return live, err
	}
	return int64(float64(live) * float64(min(part, whole)) / float64(whole)), nil
}

// diskUsage returns about how many bytes the flushed rows between two keys of the store take.
func (s *Store) diskUsage(lower, upper []byte) (uint64, error) {
	n, err := s.db.EstimateDiskUsage(lower, upper)
	return n, store.WrapRead("estimate the size of a part of the store", err)
}
