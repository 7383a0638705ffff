package store

import (
	"bytes"
	"context"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// The bounds of all keys of a store.
var firstKey, lastKey = []byte{0, 0}, []byte{0xff, 0}

var allKeys = pebble.KeyRange{Start: firstKey, End: lastKey}

// Under load each span costs a flush, which writes a table for each span. So unless disk space is scarce, spans grow
// until the store has fewSpans of them, or they have spanGrowth times their least size.
const (
	fewSpans   = 8
	spanGrowth = 8
)

// spans divides the keys of a store into ranges with about the same number of bytes in tables.
// A merge (a compaction of Pebble) takes a table and everything below it, and frees nothing before it has ended. A
// small table of deletions can cover the whole store, and its merge would then need room for a second copy. So new
// tables end where a span ends, while disk space is scarce or DB.eachSpan runs.
type spans struct {
	db      atomic.Pointer[pebble.DB] // nil while the store is being opened
	disk    *diskSpace
	bytes   uint64                   // of one span, at least
	turn    chan struct{}            // see takeTurn
	working atomic.Pointer[[][]byte] // the bounds of the spans of DB.eachSpan, while it runs
	last    atomic.Pointer[spanEnds]
}

// spanEnds are the keys at which spans end, in order, after a number of flushes.
type spanEnds struct {
	flushes uint64
	keys    [][]byte
}

// ends returns the keys at which spans end. flushes is the number of flushes so far; the result is cached until it
// changes.
func (s *spans) ends(flushes uint64) [][]byte {
	if last := s.last.Load(); last != nil && last.flushes == flushes {
		return last.keys
	}
	keys := s.findEnds()
	s.last.Store(&spanEnds{flushes, keys})
	return keys
}

// findEnds returns the keys that divide the current tables into spans.
func (s *spans) findEnds() (keys [][]byte) {
	db := s.db.Load()
	if db == nil {
		return nil
	}
	levels, err := db.SSTables()
	if err != nil {
		return nil // one span is always correct
	}
	tables := slices.Concat(levels...)
	s.disk.addBlobSizes(tables)
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int { return Compare(a.Smallest.UserKey, b.Smallest.UserKey) })
	limit := s.bytes
	if !s.disk.scarce() {
		total := uint64(0)
		for _, t := range tables {
			total += t.Size
		}
		limit = min(max(total/fewSpans, s.bytes), spanGrowth*s.bytes)
	}
	size, begin := uint64(0), firstKey
	for _, t := range tables {
		if size > 0 && size+t.Size > limit && Compare(begin, t.Smallest.UserKey) < 0 {
			size, begin = 0, bytes.Clone(t.Smallest.UserKey)
			keys = append(keys, begin)
		}
		size += t.Size
	}
	return keys
}

// divide returns the spans of a key range, in order.
func (s *spans) divide(keys pebble.KeyRange) (all []pebble.KeyRange) {
	start := keys.Start
	for _, end := range append(s.findEnds(), lastKey) {
		if end = slices.MinFunc([][]byte{end, keys.End}, Compare); Compare(start, end) < 0 {
			all = append(all, pebble.KeyRange{Start: start, End: end})
			start = end
		}
	}
	return all
}

// takeTurn waits until no other caller merges spans or shrinks blob files.
func (s *spans) takeTurn(ctx context.Context) (release func(), err error) {
	select {
	case s.turn <- struct{}{}:
		return func() { <-s.turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// begin waits for its turn and returns the spans of a key range. New tables end at their bounds until finish is called.
func (s *spans) begin(ctx context.Context, keys pebble.KeyRange) (all []pebble.KeyRange, finish func(), err error) {
	release, err := s.takeTurn(ctx)
	if err != nil {
		return nil, nil, err
	}
	all = s.divide(keys)
	bounds := [][]byte{keys.Start}
	for _, span := range all {
		bounds = append(bounds, span.End)
	}
	s.working.Store(&bounds)
	return all, func() {
		s.working.Store(nil)
		release()
	}, nil
}

// endAfter returns the first of ends that is above key, or nil.
func endAfter(ends [][]byte, key []byte) []byte {
	if i := sort.Search(len(ends), func(i int) bool { return Compare(ends[i], key) > 0 }); i < len(ends) {
		return ends[i]
	}
	return nil
}

// familyEnds are keys at which every new table ends. They keep apart records that are deleted at different times: the
// history, the leases, the sub revisions and the versions. A merge takes all tables that overlap its first ones. With
// tables that reach across the families, removing a few deletions in one of them would rewrite the others too.
var familyEnds = [][]byte{{FamilyLease, 0}, {FamilyMeta, 0}, {FamilyVersion, 0}}

// tableEnd returns the key before which a new table that begins with start must end, or nil.
func (a *monitor) tableEnd(start []byte) []byte {
	end := endAfter(familyEnds, start)
	if bounds := a.spans.working.Load(); bounds != nil {
		end = earlierEnd(end, endAfter(*bounds, start))
	}
	if a.disk.postpone != nil && a.disk.scarce() {
		end = earlierEnd(end, endAfter(a.spans.ends(a.flushes.Load()), start))
	}
	return end
}

// earlierEnd returns the lower of two ends. nil means no end.
func earlierEnd(a, b []byte) []byte {
	if a == nil || b != nil && Compare(b, a) < 0 {
		return b
	}
	return a
}
