package mvcc

import (
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// rangeCounts has only the latest creations and deletions of keys, but the history has all since the compacted revision.
// So the count at an older revision is that at the oldest revision of rangeCounts, less what the history has added in
// between. A change in the history costs about as much as a key in a scan.

// countByHistory counts the keys at a revision that is too old for q.rangeCounts. known is false if a scan is cheaper.
// The scan keeps its revision and its bounds, and loses its position.
func (q *query) countByHistory() (keys int64, known bool, err error) {
	if q.rangeCounts == nil {
		return 0, false, nil
	}
	// The iterator has the versions and the history of all revisions from rev to q.head (mvcc.V4), but perhaps no later.
	rev, later := q.scan.rev, q.rangeCounts.oldest()
	if later <= rev || later > q.head || int64(later-rev) > q.store.Counts().LiveKeys {
		return 0, false, nil
	}
	defer q.scan.setBounds(bounds(q.r.Interval))

	q.scan.setRevision(later)
	keys, known, err = q.countBySegments()
	q.scan.setRevision(rev)
	if !known || err != nil || int64(later-rev) > keys { // each revision has at least one change
		return 0, false, err
	}
	growth, known, err := q.growthBetween(rev, later, keys)
	return keys - growth, known, err
}

// growthBetween returns by how much the number of keys in the interval has grown after rev, up to later. It gives up as
// soon as the revisions that it has read suggest that all of them have more than maxChanges changes.
func (q *query) growthBetween(rev, later ident.Revision, maxChanges int64) (growth int64, known bool, err error) {
	it, history := q.scan.it.(storeCursor).Iterator, historyBetween(rev+1, later)
	it.SetBounds(history.LowerBound, history.UpperBound)
	// The first revisions may be larger than the others. The margin for that is all that a hopeless attempt costs.
	perRevision, margin := maxChanges/int64(later-rev), maxChanges/8
	var changes int64
	for ok := it.First(); ok; ok = it.Next() {
		if err := q.step(); err != nil {
			return 0, false, err
		}
		c, err := changeAt(it)
		if err != nil {
			return 0, false, err
		}
		if changes++; changes > margin+perRevision*int64(c.at.revision-rev) {
			return 0, false, nil
		}
		// The last change of a key in a revision says whether the key was live before that revision, and is after it.
		if c.superseded || !q.r.Interval.Contains(c.key) {
			continue
		}
		if c.previous > 0 {
			growth--
		}
		if !c.deleted {
			growth++
		}
	}
	if err := it.Error(); err != nil {
		return 0, false, store.WrapRead("read the history", err)
	}
	return growth, true, nil
}
