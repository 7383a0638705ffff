package store

import (
	"context"
	"fmt"
	"sync/atomic"
)

// Load bulk-loads sorted records into a store that nobody else uses yet. It ingests tables and so bypasses the
// memtables. If it fails, the store must not be used. One goroutine uses it, but each Run may have its own.
type Load struct {
	db         *DB
	tableBytes uint64
	made       atomic.Int64 // tables
}

// NewLoad starts a Load that ends each table at tableBytes. Records in a memtable must not lie between those of a Run.
func (db *DB) NewLoad(tableBytes uint64) *Load { return &Load{db: db, tableBytes: tableBytes} }

// A Run writes ascending records of one family into as many tables as they need.
type Run struct {
	load       *Load
	level      int
	paths      []string
	table      *TableWriter // nil if none is open
	unmeasured int          // bytes that were added since the table was asked for its size
}

// NewRun starts a Run. If final is true, no later Run of this Load overlaps it. It is then compressed, because it will
// not be compacted soon.
func (l *Load) NewRun(final bool) *Run {
	r := &Run{load: l}
	if final {
		r.level = lastLevel
	}
	return r
}

// Add appends a record, as TableWriter.Add does.
func (r *Run) Add(key, value []byte) (err error) {
	if r.table == nil {
		db := r.load.db
		// Pebble removes files with such a name when it opens.
		path := db.fs.PathJoin(db.dir, fmt.Sprintf("temporary.%06d.dbtmp", r.load.made.Add(1)))
		if r.table, err = createTable(db.fs, path, r.level); err != nil {
			return err
		}
		r.paths = append(r.paths, path)
	}
	if err := r.table.Add(key, value); err != nil {
		return err
	}
	// Pebble takes about as long to estimate the size as to add a small record.
	if r.unmeasured += len(key) + len(value); r.unmeasured < blockBytes {
		return nil
	}
	if r.unmeasured = 0; r.table.Size() < r.load.tableBytes {
		return nil
	}
	return r.Close()
}

// Close finishes the open table, and makes it durable. Call it after the last Add, also if that has failed.
func (r *Run) Close() error {
	if r.table == nil {
		return nil
	}
	table := r.table
	r.table = nil
	return table.Close()
}

// Add moves closed runs into the store. They must not overlap each other. They hide the records of earlier runs with
// the same keys.
func (l *Load) Add(runs ...*Run) (err error) {
	defer Recover(&err)
	var paths []string
	for _, r := range runs {
		paths = append(paths, r.paths...)
	}
	if len(paths) == 0 {
		return nil
	}
	return WrapRead("move tables in", l.db.engine.Ingest(context.Background(), paths))
}
