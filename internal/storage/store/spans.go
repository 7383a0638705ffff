package store

import (
	"bytes"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// The bounds of all keys of a store.
var firstKey, lastKey = []byte{0, 0}, []byte{0xff, 0}

// spans divides the keys of a store into ranges with about the same number of bytes in tables.
// A merge (a compaction of Pebble) takes a table and everything below it, and frees nothing before it has ended. A
// small table of deletions can cover the whole store, and its merge would then need room for a second copy. So new
// tables end where a span ends, while disk space is scarce or Merge runs.
type spans struct {
	db      atomic.Pointer[pebble.DB] // nil while the store is being opened
	disk    *diskSpace
	bytes   uint64       // of one span
	merging atomic.Int32 // number of running calls of Merge
	last    atomic.Pointer[spanEnds]
}

// spanEnds are the keys at which spans end, in order, after a number of flushes.
type spanEnds struct {
	flushes uint64
	keys    [][]byte
}

// ends returns the keys that divide the store into ranges of about s.bytes of tables each, so that one range can be
// compacted with little free space. flushes is the number of flushes so far; the result is cached until it changes.
func (s *spans) ends(flushes uint64) [][]byte {
	if last := s.last.Load(); last != nil && last.flushes == flushes {
		return last.keys
	}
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
	var keys [][]byte
	size, begin := uint64(0), firstKey
	for _, t := range tables {
		if size > 0 && size+t.Size > s.bytes && Compare(begin, t.Smallest.UserKey) < 0 {
			size, begin = 0, bytes.Clone(t.Smallest.UserKey)
			keys = append(keys, begin)
		}
		size += t.Size
	}
	s.last.Store(&spanEnds{flushes, keys})
	return keys
}

// endAfter returns the first of ends that is above key, or nil.
func endAfter(ends [][]byte, key []byte) []byte {
	if i := sort.Search(len(ends), func(i int) bool { return Compare(ends[i], key) > 0 }); i < len(ends) {
		return ends[i]
	}
	return nil
}

// tableEnd returns the key before which a new table that begins with start must end, or nil.
func (a *monitor) tableEnd(start []byte) []byte {
	if a.spans.merging.Load() == 0 && !a.disk.scarce() {
		return nil
	}
	return endAfter(a.spans.ends(a.flushes.Load()), start)
}
