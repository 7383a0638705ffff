package store

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// This file measures the garbage that remains after deletions have been merged. Pebble would keep it for ever:
//
//   - A merge drops the reference to a deleted large value. Its blob file stays while any other value in it is used.
//   - A merge keeps the deleted records that an open snapshot sees. Nothing merges them again when it is closed.
//
// The size of deleted records whose deletions are not merged yet is known only to the caller that has deleted them.

const (
	// MinGarbageBytes is the least garbage that is worth any work.
	MinGarbageBytes = 256 << 10
	// Files are rewritten if one part in wasteShare of them is waste.
	wasteShare = 5
	// Near the reserve less is tolerated; see ToleratedGarbage.
	spareShare = 4
	leastShare = 32
)

// Garbage is the disk space that a store takes and does not need, in bytes.
type Garbage struct {
	Files    uint64 // everything on disk, with the garbage
	Waste    uint64 // FreeWaste can free it
	Pinned   uint64 // open snapshots and iterators keep it
	Obsolete uint64 // Pebble is removing these files
	Wasteful bool   // FreeWaste is worth its cost
}

// garbageState has the measurements that are too expensive to be repeated for each question.
type garbageState struct {
	tables    atomic.Pointer[tableGarbage] // nil until the tables have been surveyed
	heldBlobs atomic.Uint64                // bytes of replaced blob files that iterators keep
	shrunk    atomic.Bool                  // blob files have been shrunk since the store was opened
}

// tableGarbage is what the last survey of all tables has found.
type tableGarbage struct {
	pinned, released uint64
	oldest           SeqNum // of the oldest snapshot at that time
}

// Garbage measures the garbage. It reads no table.
func (db *DB) Garbage() (Garbage, error) {
	m := db.Metrics()
	held, err := db.heldBlobBytes(m)
	if err != nil {
		return Garbage{}, err
	}
	db.garbage.heldBlobs.Store(held)
	g := Garbage{
		Files:    db.usage(m),
		Waste:    blobWaste(m),
		Pinned:   m.Table.ZombieSize + held,
		Obsolete: m.Table.ObsoleteSize + m.BlobFiles.ObsoleteSize,
	}
	db.monitor.disk.replaced.Store(g.Pinned + g.Obsolete)
	db.monitor.disk.lastFloor.Store(0)
	tables := db.garbage.tables.Load()
	if tables == nil {
		g.Wasteful = true // only FreeWaste can tell what the snapshots of an earlier process have left
		return g, nil
	}
	released := tables.released
	if oldestSnapshot(m) == tables.oldest {
		g.Pinned += tables.pinned
	} else {
		released += tables.pinned // if a later snapshot keeps it too, FreeWaste finds that out and rewrites nothing
	}
	g.Waste += released
	tolerated := db.ToleratedGarbage(currentBytes(m))
	g.Wasteful = g.Waste > usualWaste(m) || unreferencedBytes(m)+released > tolerated
	return g, nil
}

// ToleratedGarbage returns how much garbage a store of this size may keep, whatever it costs to free. That is a quarter
// of the free space above the reserve, and at least a 32nd of the store. So a store that begins at the reserve
// frees four fifths of its garbage, however often it is interrupted.
//
// Callers compare it with sizes before compression, because the garbage may be the only data that does not compress.
func (db *DB) ToleratedGarbage(size uint64) uint64 {
	return max(db.monitor.disk.spare()/spareShare, size/leastShare, MinGarbageBytes)
}

// currentBytes returns the size of the current tables and blob files.
func currentBytes(m *pebble.Metrics) uint64 { return m.Table.Local.LiveSize + m.BlobFiles.LiveSize }

// usualWaste returns how much waste is not worth its cost on a disk with room.
func usualWaste(m *pebble.Metrics) uint64 { return max(currentBytes(m)/wasteShare, MinGarbageBytes) }

// usedBlobBytes estimates the part of the blob files to which tables refer.
func usedBlobBytes(m *pebble.Metrics) uint64 {
	return part(m.BlobFiles.LiveSize, m.BlobFiles.ReferencedValueSize, m.BlobFiles.ValueSize)
}

// blobWaste estimates the rest of the blob files.
func blobWaste(m *pebble.Metrics) uint64 { return m.BlobFiles.LiveSize - usedBlobBytes(m) }

// unreferencedBytes returns the exact size of the values in that rest, before compression.
func unreferencedBytes(m *pebble.Metrics) uint64 {
	return m.BlobFiles.ValueSize - min(m.BlobFiles.ReferencedValueSize, m.BlobFiles.ValueSize)
}

// mayHoldBlobs reports whether iterators may keep replaced blob files. A merge replaces them together with tables.
func (db *DB) mayHoldBlobs(m *pebble.Metrics) bool {
	return m.Table.ZombieCount > 0 || db.garbage.shrunk.Load()
}

// heldBlobBytes returns the size of the replaced blob files that iterators still keep. Pebble counts only the tables
// that are kept in this way.
func (db *DB) heldBlobBytes(m *pebble.Metrics) (uint64, error) {
	if !db.mayHoldBlobs(m) {
		return 0, nil
	}
	names, err := db.fs.List(db.dir)
	if err != nil {
		return db.garbage.heldBlobs.Load(), nil //nolint:nilerr // a lack of descriptors must not stop the member
	}
	current := make(map[string]bool)
	if err := db.eachBlob(func(f TableFile) { current[db.fs.PathBase(f.Path)] = true }); err != nil {
		return 0, err
	}
	held := -m.Compact.InProgressBytes - int64(m.BlobFiles.ObsoleteSize)
	for _, name := range names {
		if !isBlob(name) || current[name] {
			continue
		}
		if info, err := db.fs.Stat(db.fs.PathJoin(db.dir, name)); err == nil {
			held += info.Size()
		}
	}
	return uint64(max(held, 0)), nil
}

// part returns the share some/all of bytes, and at most bytes.
func part(bytes, some, all uint64) uint64 {
	if some >= all {
		return bytes
	}
	return uint64(float64(bytes) * float64(some) / float64(all))
}

// survey describes the tables of a key range. Sizes are in bytes, and count the tables that begin in the range. Each
// blob file is divided among the tables that refer to it, in proportion to their values in it.
type survey struct {
	tableGarbage
	size      uint64
	blobWaste uint64
	blobs     []uint64 // the ids of the blob files to which the tables refer
	depth     int      // Pebble's blob reference depth for a merge of all tables that overlap the range
}

// survey reads the properties of the tables in a key range.
func (db *DB) survey(keys pebble.KeyRange) (s survey, err error) {
	s.oldest = oldestSnapshot(db.Metrics())
	levels, err := db.SSTables(pebble.WithKeyRangeFilter(keys.Start, keys.End), pebble.WithProperties())
	if err != nil {
		return s, WrapRead("survey the tables", err)
	}
	uses, err := db.blobUses()
	if err != nil {
		return s, err
	}
	for i, level := range levels {
		depth := 0
		for _, t := range level {
			use := uses[uint64(t.FileNum)] // zero for a table that a merge has replaced just now
			depth = max(depth, use.depth)
			if Compare(t.Smallest.UserKey, keys.Start) >= 0 {
				s.add(&t, use, i == len(levels)-1)
			}
		}
		s.depth += depth
	}
	return s, nil
}

// add counts one table.
func (s *survey) add(t *pebble.SSTableInfo, use blobUse, lastLevel bool) {
	s.size += t.Size + use.values + use.waste
	s.blobWaste += use.waste
	for _, id := range t.GetBlobReferenceFiles() {
		s.blobs = append(s.blobs, uint64(id))
	}
	p := t.Properties
	kept := p.SnapshotPinnedKeySize + p.SnapshotPinnedValueSize
	if lastLevel {
		// Pebble may move a table here without merging it. Its deletions have nothing left to delete.
		kept = max(kept, p.RawPointTombstoneKeySize)
	}
	kept = part(t.Size+use.values, kept, p.RawKeySize+p.RawValueSize+1)
	if s.oldest <= SeqNum(t.LargestSeqNum) {
		s.pinned += kept
	} else {
		s.released += kept
	}
}

// surveyTables renews what Garbage knows about the tables.
func (db *DB) surveyTables() error {
	s, err := db.survey(allKeys)
	if err == nil {
		db.garbage.tables.Store(new(s.tableGarbage))
	}
	return err
}

// blobUse is what one table keeps of blob files.
type blobUse struct {
	values, waste uint64 // bytes of its own values, and its share of those to which no table refers
	depth         int
}

// blobUses returns the blobUse of each table, by its number.
func (db *DB) blobUses() (map[uint64]blobUse, error) {
	var list fileList
	if err := db.withFiles(func(current fileList) { list = current }); err != nil {
		return nil, err
	}
	uses := make(map[uint64]blobUse)
	for _, t := range list.tables {
		use := blobUse{depth: t.depth}
		for _, ref := range t.references {
			file, ok := list.blobs[ref.id]
			if !ok {
				return nil, corrupted("the table %06d refers to the unknown blob file B%06d", t.number, ref.id)
			}
			share := part(file.bytes, ref.values, file.referenced)
			values := min(part(file.bytes, ref.values, file.values), share)
			use.values += values
			use.waste += share - values
		}
		uses[t.number] = use
	}
	return uses, nil
}
