package mvcc

import (
	"bytes"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
)

// rowCache holds the latest version of recently used keys, or the fact that a key is absent, in a bounded number of
// bytes (mvcc.V3). The applier, the goroutine that applies committed entries, updates it before it publishes a revision
// to readers. Rows (encoded KeyValues) have the form in which they are stored. The cache has no pointer per row, so a
// large one costs the garbage collector nothing. Records lie one after another in chunks of bytes, and an index maps
// the hash of a key to its record. A new version of a key takes the place of the old one if it fits there. When all
// chunks are full, the oldest one is reused; evict decides which of its records stay.
//
// Small and large records have chunks of their own, and each size may have half of the chunks whenever it needs them.
// Otherwise a few large objects would push out thousands of small ones, which are as expensive to find in the store.
//
// Each record has a revision "since", from which on its content is true. For a row that is the mod revision. For an
// absent key it is the revision of the delete, or of the read that found nothing. A read at a published revision R may
// use records with since <= R, because every write up to R has already updated the cache.
//
// If the cache has as many rows as there are live keys, it has all of them, and a key without a record is absent. Every
// store that fits into the cache gets there once its keys have been read or written.
type rowCache struct {
	shards     []shard
	chunkBytes int

	rows      atomic.Int64 // number of rows; at any moment no more than get can find
	evictions atomic.Int64 // how often a row was removed without a newer row of the same key
}

const (
	cacheShards  = 64
	cacheBuckets = 64 // per shard
	// cacheHead is the length of the head of a record: flags, length of the record, lengths of the key
	// and of the row, hash, since.
	cacheHead = 1 + 4 + 4 + 4 + 8 + 8
	// cacheAlign is what the length of a record is a multiple of, so that a version that is a little
	// longer than the last one mostly fits into its place.
	cacheAlign = 16
	// smallRecord is the length up to which a record counts as small.
	smallRecord = 2 << 10
	// cacheIndexEntryBytes is the estimated cost of an index entry, in addition to the record.
	cacheIndexEntryBytes = 40
)

const (
	flagUsed    = 1 << iota // read since it was written
	flagAbsent              // the key is absent
	flagUpdated             // small, and not the first version of its key
)

type shard struct {
	mu struct {
		sync.Mutex
		index   map[uint64]recordPos
		chunks  []cacheChunk
		latest  []recordPos                  // scratch space of evict
		current [2]int                       // number of the chunk that is being filled, for large and for small records
		begun   int                          // number of chunks that were begun so far
		written [cacheBuckets]ident.Revision // the last revision that wrote a key of each bucket
	}
	maxChunks int
}

// cacheChunk is a part of a shard's memory.
type cacheChunk struct {
	bytes   []byte
	records int
	small   int // 1 if it has small records, 0 if it has large ones
	begun   int // when it was begun or last emptied; the lowest is the oldest
}

// recordPos is the position of a record.
type recordPos struct {
	chunk uint32
	at    uint32 // the offset in the chunk times 2, plus 1 if the key is absent
}

func newRecordPos(chunk, at int, absent bool) recordPos {
	p := recordPos{uint32(chunk), uint32(at) << 1}
	if absent {
		p.at++
	}
	return p
}

func (p recordPos) absent() bool { return p.at&1 != 0 }

// newRowCache returns an empty cache of size bytes, or nil if size is not positive. A nil cache is valid and always
// empty.
func newRowCache(size int64) *rowCache {
	if size <= 0 {
		return nil
	}
	shardBytes := int(size / cacheShards)
	c := &rowCache{shards: make([]shard, cacheShards), chunkBytes: min(max(shardBytes/8, 4<<10), 256<<10)}
	for i := range c.shards {
		c.shards[i].maxChunks = max(2, shardBytes/c.chunkBytes)
		c.shards[i].mu.index = make(map[uint64]recordPos)
	}
	return c
}

func hashKey(key []byte) uint64 { return xxhash.Sum64(key) }

func (c *rowCache) shard(hash uint64) (*shard, int) {
	return &c.shards[hash%cacheShards], int(hash / cacheShards % cacheBuckets)
}

// get looks up key for a read at rev. known is false if the key is not cached, or only as of a later revision.
// Otherwise b is what unpack has made of the stored KeyValue, or nil if the key is absent. unpack must return a new
// slice.
func (c *rowCache) get(key []byte, rev ident.Revision, unpack func(stored []byte) ([]byte, error)) (b []byte, known bool) {
	if c == nil {
		return nil, false
	}
	hash := hashKey(key)
	s, _ := c.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	r, ok := s.find(hash, key)
	if !ok || r.since() > rev {
		return nil, false
	}
	r[0] |= flagUsed
	if r[0]&flagAbsent != 0 {
		return nil, true
	}
	b, err := unpack(r.body())
	invariant.Check(err == nil, "a row of the cache cannot be unpacked: %v", err)
	return b, true
}

// contains reports whether the cache knows the latest version of key.
func (c *rowCache) contains(key []byte) bool {
	if c == nil {
		return false
	}
	hash := hashKey(key)
	s, _ := c.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.find(hash, key)
	return ok
}

// latest looks up key for the goroutine that applies entries. rev is the current revision, and live the number of keys
// at it. If known, b is a copy of the KeyValue, or nil for an absent key. A miss proves absence if all live keys are
// cached.
func (c *rowCache) latest(key []byte, rev ident.Revision, live int64) (b []byte, known bool) {
	if c == nil {
		return nil, false
	}
	evictionsBefore, hasAllKeys := c.evictions.Load(), c.rows.Load() == live
	b, known = c.get(key, rev, unpackedCopy)
	// Readers add rows concurrently. That may have evicted the row of key after the number of rows
	// was loaded, so an unchanged count of evictions is required as well.
	return b, known || hasAllKeys && c.evictions.Load() == evictionsBefore
}

// fill caches what a read at rev has found: the KeyValue row with its mod revision, or nil for an absent key. It does
// nothing if a key of the same hash bucket was written after rev, because row may then be stale.
func (c *rowCache) fill(key, row []byte, mod, rev ident.Revision) {
	if c == nil {
		return
	}
	hash := hashKey(key)
	s, bucket := c.shard(hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.written[bucket] > rev {
		return
	}
	if row == nil {
		mod = rev
	}
	s.put(c, hash, key, row, mod, false)
}

// update caches the KeyValue that was written at rev; row is nil for a delete. hash is the hash of key. rewritten says
// that the key had an earlier version.
func (c *rowCache) update(hash uint64, key string, row []byte, rev ident.Revision, rewritten bool) {
	if c == nil {
		return
	}
	s, bucket := c.shard(hash)
	s.mu.Lock()
	s.mu.written[bucket] = max(s.mu.written[bucket], rev)
	s.put(c, hash, unsafe.Slice(unsafe.StringData(key), len(key)), row, rev, rewritten)
	s.mu.Unlock()
}

// clear empties the cache, after a batch up to rev that wrote too many keys to track. All hash buckets count as written
// at rev, so that a reader at an older revision cannot add a stale row.
func (c *rowCache) clear(rev ident.Revision) {
	if c == nil {
		return
	}
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		for b := range s.mu.written {
			s.mu.written[b] = rev
		}
		for hash, p := range s.mu.index {
			s.drop(c, hash, p)
		}
		s.mu.chunks, s.mu.current = nil, [2]int{}
		s.mu.Unlock()
	}
}

// cacheRecord is one record: flags, length of the record, lengths of the key and of the row, hash,
// since, key, row, and what is free.
type cacheRecord []byte

func (r cacheRecord) keyLen() int  { return int(binary.LittleEndian.Uint32(r[5:])) }
func (r cacheRecord) rowLen() int  { return int(binary.LittleEndian.Uint32(r[9:])) }
func (r cacheRecord) hash() uint64 { return binary.LittleEndian.Uint64(r[13:]) }
func (r cacheRecord) since() ident.Revision {
	return ident.Revision(binary.LittleEndian.Uint64(r[21:]))
}
func (r cacheRecord) key() []byte  { return r[cacheHead : cacheHead+r.keyLen()] }
func (r cacheRecord) body() []byte { return r[cacheHead+r.keyLen():][:r.rowLen()] }

// set fills r, in little endian: flags (1) | length of the record (4, left as it is) | lengths of key and row (4 each)
// | hash (8) | since (8) | key | row. A nil row marks the key as absent. r must be long enough.
func (r cacheRecord) set(flags byte, hash uint64, since ident.Revision, key, row []byte) {
	if row == nil {
		flags |= flagAbsent
	}
	r[0] = flags
	binary.LittleEndian.PutUint32(r[5:], uint32(len(key)))
	binary.LittleEndian.PutUint32(r[9:], uint32(len(row)))
	binary.LittleEndian.PutUint64(r[13:], hash)
	binary.LittleEndian.PutUint64(r[21:], uint64(since))
	copy(r[cacheHead:], key)
	copy(r[cacheHead+len(key):], row)
}

func (s *shard) record(p recordPos) cacheRecord {
	b := s.mu.chunks[p.chunk].bytes[p.at>>1:]
	return cacheRecord(b[:binary.LittleEndian.Uint32(b[1:])])
}

// find returns the record of key. The caller holds the lock.
func (s *shard) find(hash uint64, key []byte) (cacheRecord, bool) {
	p, ok := s.mu.index[hash]
	if !ok {
		return nil, false
	}
	r := s.record(p)
	return r, bytes.Equal(r.key(), key)
}

// put caches row, or the absence of key if it is nil, as valid from revision since. It overwrites the key's old record
// if the size is similar, and appends one otherwise. A row too large to cache only removes the old record. Keys with
// the same hash replace each other. rewritten says that the key had an earlier version.
func (s *shard) put(c *rowCache, hash uint64, key, row []byte, since ident.Revision, rewritten bool) {
	n := (cacheHead + len(key) + len(row) + cacheAlign - 1) &^ (cacheAlign - 1)
	old, known := s.mu.index[hash]
	if n > c.chunkBytes/4 {
		if known {
			s.drop(c, hash, old)
		}
		return
	}
	flags := byte(0)
	if rewritten && n <= smallRecord {
		flags = flagUpdated
	}
	var at recordPos
	if known && s.fits(old, n) {
		at = newRecordPos(int(old.chunk), int(old.at>>1), row == nil)
		r := s.record(at)
		r.set(flags|r[0]&flagUsed, hash, since, key, row)
	} else {
		chunk := s.chunkWithSpace(c, n)
		old, known = s.mu.index[hash] // chunkWithSpace may have evicted it
		b := &s.mu.chunks[chunk]
		at = newRecordPos(chunk, len(b.bytes), row == nil)
		b.bytes = b.bytes[:len(b.bytes)+n]
		b.records++
		r := cacheRecord(b.bytes[at.at>>1:])
		binary.LittleEndian.PutUint32(r[1:], uint32(n))
		r.set(flags, hash, since, key, row)
	}
	s.mu.index[hash] = at
	switch hadRow := known && !old.absent(); {
	case hadRow && row == nil:
		c.countEviction()
	case !hadRow && row != nil:
		c.rows.Add(1)
	}
}

// fits reports whether a record of n bytes can take the place of the one at p without wasting much.
func (s *shard) fits(p recordPos, n int) bool {
	have := len(s.record(p))
	return n <= have && n > have/2
}

// drop removes a record from the index.
func (s *shard) drop(c *rowCache, hash uint64, p recordPos) {
	if !p.absent() {
		c.countEviction()
	}
	delete(s.mu.index, hash)
}

// countEviction counts a row that is about to be removed.
func (c *rowCache) countEviction() {
	c.evictions.Add(1)
	c.rows.Add(-1)
}

// chunkWithSpace returns the index of a chunk with space for a record of n bytes. Small and large records have separate
// chunks. It takes the one being filled, else a new one, else it evicts from the oldest.
func (s *shard) chunkWithSpace(c *rowCache, n int) int {
	m := &s.mu
	class := 0 // 0 for large records, 1 for small ones
	if n <= smallRecord {
		class = 1
	}
	if at := m.current[class]; at < len(m.chunks) {
		if b := &m.chunks[at]; b.small == class && len(b.bytes)+n+(b.records+1)*cacheIndexEntryBytes <= c.chunkBytes {
			return at
		}
	}
	m.begun++
	at := len(m.chunks)
	if at < s.maxChunks {
		m.chunks = append(m.chunks, cacheChunk{bytes: make([]byte, 0, c.chunkBytes), small: class, begun: m.begun})
	} else {
		at = s.oldest(class)
		for tries := 0; tries < sparedChunks && class == 1 && s.secondChance(at); tries++ {
			at = s.oldest(class)
		}
		s.evict(c, at, m.chunks[at].small != class)
		m.chunks[at].small, m.chunks[at].begun = class, m.begun
	}
	m.current[class] = at
	return at
}

// sparedChunks is how many chunks chunkWithSpace may skip because of secondChance.
const sparedChunks = 4

// secondChance spares a chunk from eviction, and reports true, if it is one of small records and over two thirds of its
// bytes were read lately. It then clears their read marks and makes the chunk the newest.
func (s *shard) secondChance(chunk int) bool {
	b := &s.mu.chunks[chunk]
	each := func(do func(cacheRecord)) {
		for at := 0; at < len(b.bytes); {
			r := s.record(newRecordPos(chunk, at, false))
			do(r)
			at += len(r)
		}
	}
	used := 0
	each(func(r cacheRecord) {
		if r[0]&flagUsed != 0 {
			used += len(r)
		}
	})
	if b.small == 0 || used <= len(b.bytes)/3*2 {
		return false
	}
	each(func(r cacheRecord) { r[0] &^= flagUsed })
	b.begun = s.mu.begun
	s.mu.begun++
	return true
}

// oldest returns the index of the chunk to evict for a size class (1 for small records, 0 for large ones): the oldest
// of that class, or of the other one if this class has less than half of the chunks.
func (s *shard) oldest(class int) int {
	own := 0
	for i := range s.mu.chunks {
		if s.mu.chunks[i].small == class {
			own++
		}
	}
	if own < (s.maxChunks+1)/2 {
		class = 1 - class
	}
	found := -1
	for i := range s.mu.chunks {
		if b := &s.mu.chunks[i]; b.small == class && (found < 0 || b.begun < s.mu.chunks[found].begun) {
			found = i
		}
	}
	return found
}

// evict frees a part of a chunk, or the whole chunk if all is set. If all current records fit into the remaining part,
// they stay. Otherwise two groups stay, as far as they fit: records that were read since they were written, and most
// small records of updated keys. The second group is for keys that are updated in turn, like Kubernetes leases: if each
// were evicted before its next update, the cache would never hit.
func (s *shard) evict(c *rowCache, chunk int, all bool) {
	m := &s.mu
	old := m.chunks[chunk].bytes
	latest, size := m.latest[:0], 0
	for at := 0; at < len(old); {
		r := s.record(newRecordPos(chunk, at, false))
		if p, ok := m.index[r.hash()]; ok && p.chunk == uint32(chunk) && int(p.at>>1) == at {
			latest = append(latest, p)
			size += len(r) + cacheIndexEntryBytes
		}
		at += len(r)
	}
	m.latest = latest
	keepBytes := c.chunkBytes / 2
	switch {
	case all:
		keepBytes = 0
	case m.chunks[chunk].small == 1:
		keepBytes = c.chunkBytes / 4 * 3
	}
	allFit := size <= keepBytes
	kept, records := 0, 0
	for i, p := range latest {
		r := s.record(p)
		hash, n := r.hash(), len(r)
		worthKeeping := r[0]&flagUsed != 0 || r[0]&flagUpdated != 0 && i%updatedEvictEvery != 0
		if !allFit && !worthKeeping || kept+n+(records+1)*cacheIndexEntryBytes > keepBytes {
			s.drop(c, hash, p)
			continue
		}
		r[0] &^= flagUsed
		copy(old[kept:], r)
		m.index[hash] = newRecordPos(chunk, kept, p.absent())
		kept += n
		records++
	}
	m.chunks[chunk].bytes, m.chunks[chunk].records = old[:kept], records
}

// Of updatedEvictEvery records with flagUpdated, one is evicted even if it fits. So keys that are
// no longer written leave the cache in the end.
const updatedEvictEvery = 16
