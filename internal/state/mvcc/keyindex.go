package mvcc

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"sync"
	"sync/atomic"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// keyIndex holds for every live key what a put needs to know of the version that it replaces:
// create and mod revision, version number and length. This saves the put a search in the tables,
// which costs more than the rest of the put once there are many more keys than fit into the caches.
//
// An entry takes about 32 bytes. It does not contain the key, but 90 bits of the key's hash, with random seeds. In a
// store with 10^9 keys, the probability that any two keys collide is about 10^-9.
//
// The applier (the goroutine that applies committed entries) creates the index empty and enters every change from then
// on. Another goroutine reads the store at the same time and adds the keys that have no entry yet; an existing entry is
// never older than what was read. A key that is deleted during this time leaves a mark, because the other goroutine
// could otherwise add it again. An index with as many rows as there are live keys has all of them, and a key without an
// entry is then absent.
type keyIndex struct {
	seeds  [2]maphash.Seed
	limit  int64
	bytes  atomic.Int64 // size of all tables
	rows   atomic.Int64 // entries of live keys, without marks
	filled atomic.Bool
	full   atomic.Bool // the index has reached its limit
	shards [indexShards]indexShard
}

const indexShards = 1 << 10

type indexShard struct {
	mu struct {
		sync.Mutex
		table  indexTable
		filled bool // the shard is complete, so deletes need not leave marks
		// leased describes the large rows that have a lease, for which an entry has no room.
		leased map[fingerprint]Row
	}
}

// newKeyIndex returns an index with tables of minimum size, which may grow to limit bytes in total.
func newKeyIndex(limit int64) *keyIndex {
	x := &keyIndex{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, limit: limit}
	for i := range x.shards {
		t := newIndexTable(0)
		x.shards[i].mu.table, x.shards[i].mu.leased = t, make(map[fingerprint]Row)
		x.bytes.Add(t.bytes())
	}
	return x
}

// reserve allocates memory for the given number of entries in a shard.
func (x *keyIndex) reserve(shard, entries int) {
	s := &x.shards[shard]
	s.mu.Lock()
	defer s.mu.Unlock()
	x.resize(&s.mu.table, max(entries, s.mu.table.used))
}

// fingerprint identifies a key within a shard.
type fingerprint struct {
	hash  uint64
	extra uint16
}

// locate returns the shard of a key and its fingerprint.
func (x *keyIndex) locate(key []byte) (shard int, n fingerprint) {
	first := maphash.Bytes(x.seeds[0], key)
	return int(first % indexShards), fingerprint{hash: maphash.Bytes(x.seeds[1], key), extra: uint16(first >> 48)}
}

// latest returns the revisions, version number, lease and length of the latest version of key, or the zero Row if it is
// absent. If known is false, the store must be searched; r then has at most the mod revision. live is the number of
// keys in the store: if the index has as many, a miss proves absence.
func (x *keyIndex) latest(key []byte, live int64) (r Row, known bool) {
	if x == nil {
		return Row{}, false
	}
	// The number of rows must be loaded before the lookup: an entry that is added after the lookup must not count.
	hasAllKeys := x.rows.Load() == live
	shard, n := x.locate(key)
	s := &x.shards[shard]
	s.mu.Lock()
	defer s.mu.Unlock()
	at, found := s.mu.table.find(n)
	if !found {
		return Row{}, hasAllKeys
	}
	if r, ok := s.mu.leased[n]; ok {
		return r, true
	}
	return s.mu.table.slots[at].row()
}

// update records a change: r is the latest version of key, or the zero Row for a delete. While the shard is still being
// filled from the store, a delete leaves a mark, so that the key is not added again.
func (x *keyIndex) update(key []byte, r Row) { x.enter(key, r, true) }

// leasedRowBytes is the approximate size of a row in indexShard.leased.
const leasedRowBytes = 160

func largeAndLeased(r Row) bool { return r.Lease != 0 && r.length >= store.LargeValueBytes }

// enter is update, but an existing entry stays unless replace is set.
func (x *keyIndex) enter(key []byte, r Row, replace bool) {
	shard, n := x.locate(key)
	s := &x.shards[shard]
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &s.mu.table
	at, found := t.find(n)
	if found && !replace {
		return
	}
	if _, ok := s.mu.leased[n]; ok {
		delete(s.mu.leased, n)
		x.grow(-leasedRowBytes)
	}
	if largeAndLeased(r) {
		s.mu.leased[n] = Row{Create: r.Create, Mod: r.Mod, Version: r.Version, Lease: r.Lease, length: r.length}
		x.grow(leasedRowBytes)
	}
	wasLive := found && !t.slots[at].absent()
	switch {
	case found && !r.Exists() && s.mu.filled:
		t.remove(at)
		if t.used < t.homes/4 && t.homes > indexSmall {
			x.resize(t, t.used)
		}
	case found:
		t.slots[at] = newIndexEntry(n, r)
	case r.Exists() || !s.mu.filled:
		if !x.insert(t, at, newIndexEntry(n, r)) {
			return
		}
	}
	switch {
	case r.Exists() && !wasLive:
		x.rows.Add(1)
	case wasLive && !r.Exists():
		x.rows.Add(-1)
	}
}

// indexSmall is the number of homes up to which a table is not shrunk.
const indexSmall = 64

// fill adds entries that were read from the store to a shard, except where the shard has an entry
// already, which is as new or newer. There are at most indexBatch entries.
func (x *keyIndex) fill(shard int, entries []indexEntry) {
	s := &x.shards[shard]
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &s.mu.table
	// These lookups do not depend on each other, so the processor waits for memory once and not for each entry.
	var there [indexBatch]bool
	for i := range entries {
		_, there[i] = t.find(entries[i].fingerprint())
	}
	for i := range entries {
		if there[i] {
			continue
		}
		e := &entries[i]
		if at, _ := t.find(e.fingerprint()); x.insert(t, at, *e) {
			x.rows.Add(1)
		}
	}
}

// finish marks the index as filled and removes the marks of deleted keys.
func (x *keyIndex) finish() {
	for i := range x.shards {
		s := &x.shards[i]
		s.mu.Lock()
		s.mu.filled = true
		t := &s.mu.table
		for at := len(t.slots) - 1; at >= 0; at-- {
			if e := &t.slots[at]; !e.free() && e.absent() {
				t.remove(at)
			}
		}
		s.mu.Unlock()
	}
	x.filled.Store(true)
}

// insert puts e at the position that find returned, in a larger table if necessary. It returns
// false if the index has reached its limit.
func (x *keyIndex) insert(t *indexTable, at int, e indexEntry) bool {
	if t.insert(at, e) {
		return true
	}
	if x.full.Load() {
		return false
	}
	// The table may still be too small if many entries cluster at its end.
	for entries, room := t.used, false; !room; entries += entries/8 + 1 {
		x.resize(t, entries)
		at, _ = t.find(e.fingerprint())
		room = t.insert(at, e)
	}
	return true
}

// grow adds to the size of the index, which is full once that exceeds its limit.
func (x *keyIndex) grow(bytes int64) {
	if x.bytes.Add(bytes) > x.limit {
		x.full.Store(true)
	}
}

// resize replaces a table by one for at least the given number of entries.
func (x *keyIndex) resize(t *indexTable, entries int) {
	for ; ; entries += entries/8 + 1 {
		n, ok := t.resized(entries)
		if !ok {
			continue
		}
		x.grow(n.bytes() - t.bytes())
		*t = n
		return
	}
}

// indexEntry describes a key in 28 bytes:
//
//	 0  hash, by which a table is sorted (64 bits)
//	 8  more of the hash (16), mod revision (48)
//	16  length of the row (24), version (24), low part of the create revision (16)
//	24  high part of it (32)
//
// A free slot has mod revision 0. Two kinds of entries have version 0: the mark of a deleted key, and an entry whose
// row must be read from the store, because it has a lease or a number that does not fit.
type indexEntry [28]byte

// These are the mod revisions of entries with version 0. A higher one is that of the row to be read.
const (
	entryAbsent = 1
	entryUnread = 2 // it is not known
)

const (
	maxUint24 = 1<<24 - 1
	maxUint48 = 1<<48 - 1
)

// newIndexEntry packs a key's fingerprint and the revisions, version number and length of r into 28 bytes. Version 0
// marks the special entries: a deleted key (the zero Row), and a row that must be read from the store, because it has a
// lease or a number that does not fit.
func newIndexEntry(n fingerprint, r Row) (e indexEntry) {
	mod, create, version, length := uint64(r.Mod), uint64(r.Create), uint64(r.Version), uint64(r.length)
	switch {
	case !r.Exists():
		mod, create, version, length = entryAbsent, 0, 0, 0
	case mod > maxUint48:
		mod, create, version, length = entryUnread, 0, 0, 0
	case r.Lease != 0 || version > maxUint24 || length > maxUint24:
		mod, create, version, length = max(mod, entryUnread), 0, 0, 0
	}
	binary.LittleEndian.PutUint64(e[0:], n.hash)
	binary.LittleEndian.PutUint64(e[8:], mod<<16|uint64(n.extra))
	binary.LittleEndian.PutUint64(e[16:], create<<48|version<<24|length)
	binary.LittleEndian.PutUint32(e[24:], uint32(create>>16))
	return e
}

func (e *indexEntry) hash() uint64 { return binary.LittleEndian.Uint64(e[0:]) }
func (e *indexEntry) fingerprint() fingerprint {
	return fingerprint{e.hash(), binary.LittleEndian.Uint16(e[8:])}
}
func (e *indexEntry) mod() uint64     { return binary.LittleEndian.Uint64(e[8:]) >> 16 }
func (e *indexEntry) version() uint64 { return binary.LittleEndian.Uint64(e[16:]) >> 24 & maxUint24 }
func (e *indexEntry) free() bool      { return e.mod() == 0 }
func (e *indexEntry) absent() bool    { return e.version() == 0 && e.mod() == entryAbsent }

// row unpacks the revisions, version number and length of a key, or returns the zero Row for a deleted one. If known is
// false, the entry could not hold them: the row must be read from the store, and r has at most its mod revision.
func (e *indexEntry) row() (r Row, known bool) {
	if e.version() == 0 {
		if e.mod() > entryUnread {
			r.Mod = ident.Revision(e.mod())
		}
		return r, e.absent()
	}
	low, high := binary.LittleEndian.Uint64(e[16:]), binary.LittleEndian.Uint32(e[24:])
	return Row{
		Create:  ident.Revision(low>>48 | uint64(high)<<16),
		Mod:     ident.Revision(e.mod()),
		Version: int64(e.version()),
		length:  uint32(low & maxUint24),
	}, true
}

// indexTable is a hash table with linear probing whose entries are sorted by hash. The home of an entry is the slot at
// the position of its hash in the range of all hashes. An entry stands at its home, or behind it with no free slot in
// between. So the table may be almost full, and is copied to a new size in one pass.
type indexTable struct {
	slots []indexEntry
	homes int // number of slots that are homes; the others take the overflow at the end
	used  int
}

const (
	indexFill = 0.92 // maximum ratio of entries to homes
	indexRoom = 1.2  // homes per entry in a new table
)

func newIndexTable(entries int) indexTable {
	homes := int(indexRoom*float64(entries)) + 8
	return indexTable{slots: make([]indexEntry, homes+homes/32+16), homes: homes}
}

func (t *indexTable) bytes() int64 { return int64(len(t.slots) * len(indexEntry{})) }

// home returns the first slot in which an entry with this hash may stand. It grows with the hash.
func (t *indexTable) home(hash uint64) int {
	home, _ := bits.Mul64(hash, uint64(t.homes))
	return int(home)
}

// find returns the slot of the entry with fingerprint n, or the slot at which to insert it. Entries are sorted by hash,
// so probing ends at a free slot or a larger hash.
func (t *indexTable) find(n fingerprint) (at int, found bool) {
	for at = t.home(n.hash); at < len(t.slots); at++ {
		e := &t.slots[at]
		if e.free() || e.hash() > n.hash {
			return at, false
		}
		if e.fingerprint() == n {
			return at, true
		}
	}
	return at, false
}

// insert puts e into slot at, and shifts the entries up to the next free slot by one, which keeps them sorted by hash.
// It returns false if the table is too full.
func (t *indexTable) insert(at int, e indexEntry) bool {
	if float64(t.used) >= indexFill*float64(t.homes) {
		return false
	}
	end := at
	for end < len(t.slots) && !t.slots[end].free() {
		end++
	}
	if end == len(t.slots) {
		return false
	}
	copy(t.slots[at+1:end+1], t.slots[at:end])
	t.slots[at] = e
	t.used++
	return true
}

// remove deletes the entry in slot at. The entries after it that were displaced from their first slot (home) move back
// by one, so that no probe ends early at the hole.
func (t *indexTable) remove(at int) {
	end := at + 1
	for end < len(t.slots) && !t.slots[end].free() && t.home(t.slots[end].hash()) < end {
		end++
	}
	copy(t.slots[at:], t.slots[at+1:end])
	t.slots[end-1] = indexEntry{}
	t.used--
}

// resized returns a copy of t with space for the given number of entries. ok is false if those at the
// end do not fit, which is rare.
func (t *indexTable) resized(entries int) (n indexTable, ok bool) {
	n = newIndexTable(entries)
	next := 0
	for i := range t.slots {
		e := &t.slots[i]
		if e.free() {
			continue
		}
		at := max(next, n.home(e.hash()))
		if at == len(n.slots) {
			return n, false
		}
		n.slots[at] = *e
		n.used++
		next = at + 1
	}
	return n, true
}
