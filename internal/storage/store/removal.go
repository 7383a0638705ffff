package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A family is all keys with the same first byte. A span is a key range small enough to compact with little free space.

// Removal deletes many records at once, beside the writer of the store. The deletions are written into tables, which
// take effect together in Commit. As with a batch, a power cut before the next flush undoes all of it. Only one Removal
// may exist at a time. One goroutine uses it and calls Close at the end.
type Removal struct {
	db     *DB
	fs     vfs.FS            // refuses writes that would fill the disk
	ends   [][]byte          // of the spans; see spans
	open   [256]removalTable // by family
	tables []string
}

// removalTable is the table of a family that is being written. w is nil if there is none.
type removalTable struct {
	w      *TableWriter
	ranges int    // number of range deletions
	end    []byte // of the span in which the table begins; nil for the last span
}

// A table of a Removal has at most removalRanges range deletions, because a reader loads all of
// them at once, and about removalBytes bytes.
const (
	removalRanges = 4096
	removalBytes  = 4 << 20
)

// removalMark is a record that Commit sets in the memtable and deletes in the tables. This overlap
// keeps the tables behind the memtable, so they cannot become durable before earlier commits.
var removalMark = LocalKey("removal")

// NewRemoval starts a Removal.
func (db *DB) NewRemoval() *Removal {
	r := &db.monitor.disk
	return &Removal{db: db, fs: optionalFS{db.fs, r, r.leaveFree()}, ends: db.monitor.spans.ends(db.Flushes())}
}

// Delete deletes the record with this key. Within a family, keys must ascend from call to call.
func (r *Removal) Delete(key []byte) error {
	return r.write(key, func(w *TableWriter) error { return w.w.Delete(key) })
}

// DeleteRange deletes the records in [start, end). Within its family, start must come after the keys of earlier calls.
func (r *Removal) DeleteRange(start, end []byte) error {
	return r.write(start, func(w *TableWriter) error {
		r.open[start[0]].ranges++
		return w.w.DeleteRange(start, end)
	})
}

// Set writes a record. Its family must be one from which this Removal deletes nothing.
func (r *Removal) Set(key, value []byte) error {
	return r.write(key, func(w *TableWriter) error { return w.Add(key, value) })
}

// write calls do with the table that is being written for keys with the same first byte as key. It begins a new table
// if that one is full, or key is past its key range: a table that covers much of the store would need much free space
// to compact.
func (r *Removal) write(key []byte, do func(w *TableWriter) error) (err error) {
	t := &r.open[key[0]]
	if t.w != nil && (t.ranges >= removalRanges || t.w.Size() >= removalBytes || t.end != nil && Compare(key, t.end) >= 0) {
		if err := r.finishTable(t); err != nil {
			return err
		}
	}
	if t.w == nil {
		// Pebble removes files with such a name when it opens.
		path := r.db.fs.PathJoin(r.db.dir, fmt.Sprintf("temporary.%06d.dbtmp", len(r.tables)+1))
		if t.w, err = createTable(r.fs, path, 0); err != nil {
			return err
		}
		t.end = endAfter(r.ends, key)
		r.tables = append(r.tables, path)
	}
	return do(t.w)
}

// finishTable ends a table, and counts it among the deletions of sweeps.
func (r *Removal) finishTable(t *removalTable) error {
	w := t.w
	if w == nil {
		return nil
	}
	*t = removalTable{}
	r.db.monitor.deletions.written.Add(uint64(w.Size()) + tableOverhead)
	return w.Close()
}

// finish finishes the tables of all families.
func (r *Removal) finish() (err error) {
	for family := range r.open {
		err = errors.Join(err, r.finishTable(&r.open[family]))
	}
	return err
}

// Commit ingests the tables, so that all their deletions take effect at once. It first writes a key to the memtable
// that they delete; this overlap keeps them from becoming durable before earlier commits. Writers and readers do not
// wait. After an error nothing has changed.
func (r *Removal) Commit(ctx context.Context) (err error) {
	defer Recover(&err)
	if err := r.db.SpaceToFlush(); err != nil { // the tables cause a flush
		return err
	}
	// With many full memtables Pebble would make writers wait until these are flushed, and forever if the flush fails.
	// Here it counts the memtables, however small they are.
	if r.db.Debt().NearStall() || r.db.Metrics().MemTable.Count >= manyMemtables {
		if err := r.db.Flush(); err != nil {
			return err
		}
	}
	// In a table of its own the mark need not be in order with the other keys.
	if err := errors.Join(r.finish(), r.Delete(removalMark), r.finish()); err != nil {
		return err
	}
	if err := r.db.Set(removalMark, nil, pebble.NoSync); err != nil {
		return WrapRead("commit the mark of a removal", err)
	}
	if err := r.db.engine.Ingest(ctx, r.tables); err != nil {
		return WrapRead("move the tables of a removal in", err)
	}
	r.tables = nil
	return nil
}

// Close removes the tables that were not committed. If one cannot be removed now, Pebble removes it
// when the store is opened.
func (r *Removal) Close() {
	_ = r.finish()
	for _, path := range r.tables {
		_ = r.db.fs.Remove(path)
	}
}
