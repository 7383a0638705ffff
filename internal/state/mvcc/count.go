package mvcc

import (
	"bytes"
	"context"
	"math"

	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// rangeCounts remembers the number of keys in segments of the key space, as earlier scans found them. A gap is a part
// of an interval whose count it does not know; g.around is the segment that contains the gap.

// countKeys sets q.count to the number of keys in the whole interval. It uses the counts cached from earlier scans, and
// scans only the gaps between them. For a revision that is too old for those counts, it reads the history or scans
// everything. The position and the bounds of the scan are undefined afterwards.
func (q *query) countKeys() (err error) {
	var known bool
	if q.count, known, err = q.countBySegments(); known || err != nil {
		return err
	}
	if q.count, known = q.countCache.get(q.r.Interval, q.scan.rev); known {
		return nil
	}
	if q.count, known, err = q.countByHistory(); !known && err == nil {
		q.count, err = q.countAll()
	}
	if err == nil {
		q.countCache.put(q.r.Interval, q.scan.rev, q.count)
	}
	return err
}

// countAll counts the keys within the bounds of the scan.
func (q *query) countAll() (keys int64, err error) {
	for ok := q.scan.first(); ok; ok = q.scan.next() {
		if err := q.step(); err != nil {
			return 0, err
		}
		keys++
	}
	return keys, q.scan.err()
}

// countBySegments counts the keys at the revision of the scan with q.rangeCounts, if that knows the revision.
func (q *query) countBySegments() (keys int64, known bool, err error) {
	if q.rangeCounts == nil {
		return 0, false, nil
	}
	keys, gaps, known := q.rangeCounts.count(q.r.Interval.Start, q.r.Interval.End, q.scan.rev)
	for _, g := range gaps {
		inGap, err := q.countGap(g)
		if err != nil {
			return 0, false, err
		}
		keys += inGap
	}
	return keys, known, nil
}

// countGap counts the keys of g, a key range without a cached count. If the range around it has a large known count, it
// first tries to count the keys outside g and subtract them. Usually there are few: requests often use a prefix that
// nearly all keys share.
func (q *query) countGap(g gap) (keys int64, err error) {
	if maxOutside := q.rangeCounts.spacing; g.around.keys > 8*maxOutside {
		before, fewOutside, err := int64(0), true, error(nil)
		if !bytes.Equal(g.from, g.around.from) {
			before, fewOutside, err = q.countByScan(g.around.from, g.from, maxOutside)
		}
		after := int64(0)
		if fewOutside && err == nil && !bytes.Equal(g.to, g.around.to) {
			after, fewOutside, err = q.countByScan(g.to, g.around.to, maxOutside)
		}
		if fewOutside || err != nil {
			return g.around.keys - before - after, err
		}
	}
	keys, _, err = q.countByScan(g.from, g.to, math.MaxInt64)
	return keys, err
}

// countByScan counts the keys in [from, to) by a scan, and caches the result for later reads. A nil to stands for the
// end of all keys. If there are more than maxKeys, it gives up, and complete is false.
func (q *query) countByScan(from, to []byte, maxKeys int64) (keys int64, complete bool, err error) {
	lower, upper := bounds(command.Interval{Shape: command.Span, Start: from, End: to})
	if to == nil {
		_, upper = bounds(allKeys)
	}
	q.scan.setBounds(lower, upper)
	q.segments.begin(from, q.rangeCounts.segmentKeys())
	for ok := q.scan.first(); ok; ok = q.scan.next() {
		if err := q.step(); err != nil {
			return 0, false, err
		}
		if keys++; keys > maxKeys {
			return 0, false, nil
		}
		q.segments.add(UserKey(q.scan.prefix))
	}
	if err := q.scan.err(); err != nil {
		return 0, false, err
	}
	q.rangeCounts.insert(q.segments, to, q.scan.rev)
	return keys, true, nil
}

// count returns the number of keys in iv, with the writes of w, which must not have overflowed. It counts the published
// keys as a reader does, usually without a scan, and adds what w has created and deleted.
func (w *Writer) count(iv command.Interval) int64 {
	// The versions at w.base need no snapshot. Only w could publish a compaction beyond that revision.
	it, err := openVersions(w.store.db, iv)
	store.Must("count keys", err)
	how := readOptions{budget: w.store.budget, throttle: new(scanThrottle)}
	r := command.Range{Interval: iv, CountOnly: true}
	published, err := w.store.read(context.Background(), r, it, w.base, w.base, how)
	store.Must("count keys", err)
	published.Release()

	count := published.Count
	for _, d := range w.deltas {
		if iv.Contains([]byte(d.key)) {
			count += d.by
		}
	}
	return count
}

// Estimate returns the approximate size of the answer to r, as far as it is known without reading.
// It assumes that all keys have the same size, and leaves out keys that were never counted.
func (s *Store) Estimate(r *command.Range) int64 {
	if r.CountOnly || r.KeysOnly || r.Interval.Shape == command.Point || r.Interval.Empty() {
		return 0
	}
	rev, counts := s.Revision(), s.Counts()
	if r.Revision > 0 {
		rev = min(rev, r.Revision)
	}
	keys, _, ok := s.rangeCounts.count(r.Interval.Start, r.Interval.End, rev)
	if !ok || counts.LiveKeys <= 0 {
		return 0
	}
	if r.Limit > 0 {
		keys = min(keys, r.Limit)
	}
	return int64(float64(counts.LiveBytes) / float64(counts.LiveKeys) * float64(keys))
}
