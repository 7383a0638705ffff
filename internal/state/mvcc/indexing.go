package mvcc

import (
	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/storage/store"
)

// The index of keys is an optional hash table in memory. It saves a put the search on disk for the version that it
// replaces. The applier, the goroutine that applies committed entries, creates it empty and enters its own changes;
// IndexKeys adds the other keys. A Writer has overflowed if its batch had too many writes to remember.

const (
	// keysPerSearch is how many keys can be read into an index in the time that one table search for a
	// replaced version takes.
	keysPerSearch = 50
	// bytesPerSearch is how many bytes of large rows count as one search. So a store with 8 MiB of them gets an index.
	bytesPerSearch = 256
	// indexedValueBytes is the size from which the search for a new key counts too. An index is small beside such values.
	indexedValueBytes = 512
	// indexBytesPerKey is the approximate size of a key in the index, and emptyIndexBytes the size of an empty index.
	indexBytesPerKey = 35
	emptyIndexBytes  = 1 << 20
	// IndexKeys calls rest after indexStep keys or indexStepBytes bytes, whichever comes first, and
	// after allocating memory for indexStepShards shards.
	indexStep       = 2048
	indexStepBytes  = 1 << 20
	indexStepShards = 16
	// indexBatch is how many entries of a shard are entered at a time. Their places in memory
	// are then closer to each other.
	indexBatch = 64
)

// createOrDropIndex creates an empty in-memory index of keys, once the searches on disk that it would have saved cost
// as much as filling it, and if it fits with a seventh to spare. It drops an index that has outgrown its limit, or if
// the last batch had too many writes to enter (overflowed).
func (s *Store) createOrDropIndex(overflowed bool) {
	index, liveKeys := s.index.Load(), s.counts[0].Load()
	switch {
	case index != nil:
		s.searches.Store(0)
		if overflowed || index.full.Load() {
			s.index.Store(nil)
		}
	case s.searches.Load() >= max(s.options.IndexSearches, liveKeys/keysPerSearch) && liveKeys*indexBytesPerKey/7*8+emptyIndexBytes < s.options.IndexBytes:
		s.index.Store(newKeyIndex(s.options.IndexBytes))
	}
}

// NeedsIndexing reports whether the store has an index of its keys that IndexKeys should fill.
func (s *Store) NeedsIndexing() bool {
	x := s.index.Load()
	return x != nil && !x.filled.Load()
}

// IndexKeys fills the index of keys from the store, while readers and the applier go on. It returns
// the number of keys in the index and its size in bytes, or no keys if the applier has dropped the
// index meanwhile. One goroutine calls it when NeedsIndexing reports true.
//
// rest is called every few milliseconds. An error of rest ends the work and drops the index, as
// does a failure of the store. The applier creates a new one when it would pay again.
func (s *Store) IndexKeys(rest func() error) (keys, bytes int64, err error) {
	x := s.index.Load()
	if x == nil {
		return 0, 0, nil
	}
	// The applier created the index with empty tables, because all writes would have waited for a larger allocation.
	keysPerShard := int(s.counts[0].Load() / indexShards)
	for shard := 0; shard < indexShards && err == nil; shard += indexStepShards {
		for i := range indexStepShards {
			x.reserve(shard+i, keysPerShard)
		}
		err = rest()
	}
	lower, upper := store.FamilyBounds(store.FamilyVersion)
	pending := make([][]indexEntry, indexShards)
	for lower != nil && err == nil {
		if s.index.Load() != x {
			return 0, 0, nil
		}
		if lower, err = s.indexBatch(x, pending, lower, upper); err == nil {
			err = rest()
		}
	}
	if err != nil {
		s.index.CompareAndSwap(x, nil)
		return 0, 0, err
	}
	for shard := range pending {
		x.fill(shard, pending[shard])
	}
	x.finish()
	return x.rows.Load(), x.bytes.Load(), nil
}

// indexBatch reads the next live keys in [lower, upper) into the in-memory index x, and returns the key to continue at,
// or nil at the end. pending collects the entries of each shard until there are enough to add under one lock.
func (s *Store) indexBatch(x *keyIndex, pending [][]indexEntry, lower, upper []byte) (next []byte, err error) {
	// The revision is not below the one at which the index was made, and the iterator is opened after it was loaded. So
	// the read misses only changes that the applier enters into the index itself.
	sc := scan{rev: s.Revision()}
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return nil, store.WrapRead("open an iterator over versions of keys", err)
	}
	defer it.Close()
	sc.it = storeCursor{it}
	keys, bytes := 0, 0
	for ok := sc.first(); ok; ok = sc.next() {
		if keys == indexStep || bytes >= indexStepBytes {
			return append([]byte(nil), sc.prefix...), nil
		}
		row, err := sc.row()
		if err != nil {
			return nil, err
		}
		keys++
		bytes += len(row.Encoded)
		if s.hooks.found != nil {
			s.hooks.found()
		}
		if largeAndLeased(row) {
			x.enter(row.Key(), row, false)
			continue
		}
		shard, n := x.locate(row.Key())
		pending[shard] = append(pending[shard], newIndexEntry(n, row))
		if len(pending[shard]) == indexBatch {
			x.fill(shard, pending[shard])
			pending[shard] = pending[shard][:0]
		}
	}
	return nil, sc.err()
}

// head returns the current row of sc for a caller that does not need its value. Encoded may then end before the value,
// while size is that of the whole row. A large row is not read if the index describes this version (V8).
func (s *Store) head(sc *scan) (Row, error) {
	key := UserKey(sc.prefix)
	if n := sc.it.ValueLen(); n >= store.LargeValueBytes {
		if known, ok := s.index.Load().latest(key, 0); ok && known.Mod == sc.mod {
			var row Row
			sc.plain, row = appendRow(sc.plain[:0], key, nil, known.Create, known.Mod, known.Version, known.Lease)
			row.length = known.length
			return row, nil
		}
		s.searches.Add(int64(n / bytesPerSearch))
	}
	b, err := sc.encoded()
	if err != nil {
		return Row{}, err
	}
	length := unpackedLen(b)
	if isPacked(b) {
		b, _ = splitPacked(b) // the head is a whole row without a value
	}
	row, err := decodeVersion(b, key, sc.mod)
	row.length = uint32(length)
	return row, err
}

// rowOrHead returns the current row of sc, which has its value for certain only if withValue is set.
func (s *Store) rowOrHead(sc *scan, withValue bool) (Row, error) {
	if withValue {
		return sc.row()
	}
	return s.head(sc)
}
