package store

import "sync/atomic"

// The deletions of a sweep take disk space until they are merged. Their tables can be several times as large as their
// batches: on a scarce disk each flush writes a table for each span, however few records that gets.

// tableOverhead is about what a table takes beyond its records: its index, properties and footer, and the unused part
// of its last block on the disk.
const tableOverhead = 4 << 10

// deletionCount estimates the bytes of tables that sweeps have caused since the store was opened.
type deletionCount struct {
	written   atomic.Uint64
	merged    atomic.Uint64 // written, when the last complete Merge began
	unflushed atomic.Bool   // the next flush has deletions
}

// flushed counts the tables of a flush.
func (c *deletionCount) flushed(tables int) {
	if c.unflushed.Swap(false) {
		c.written.Add(uint64(tables) * tableOverhead)
	}
}

// NoteDeletions tells the store that a sweep commits a batch of this size.
func (db *DB) NoteDeletions(bytes int64) {
	db.monitor.deletions.written.Add(uint64(bytes))
	db.monitor.deletions.unflushed.Store(true)
}

// NoteInterruptedSweep counts all of level 0 as deletions, because a sweep before the last start may have written it.
func (db *DB) NoteInterruptedSweep() {
	db.monitor.deletions.written.Add(uint64(db.Metrics().Levels[0].TablesSize))
}

// Deletions returns about how many bytes of tables sweeps have written since the store was opened, and how many of
// those Merge has merged. Pebble's own merges may have merged more.
func (db *DB) Deletions() (written, merged uint64) {
	merged = db.monitor.deletions.merged.Load() // first, so that it is not the greater one
	return db.monitor.deletions.written.Load(), merged
}

// DeletedBytes returns Pebble's estimate of the records that deletions in its tables have yet to free. Unlike the
// counts of sweeps, it survives a crash. After a start it is too low until Pebble has read its tables; see Changed.
func (db *DB) DeletedBytes() uint64 { return db.Metrics().Table.Garbage.PointDeletionsBytesEstimate }

// SweepRoom returns the disk space for the deletions of a sweep and for their merge. That is the free space beyond the
// reserve and the room for deletions. If that is little, the sweep must borrow from the reserve.
func (db *DB) SweepRoom() uint64 {
	r := &db.monitor.disk
	free := r.free()
	return min(free, max(r.forMerges(free), r.reserveBytes))
}
