package store

import (
	"context"
	"errors"
	"fmt"
)

// Load bulk-loads sorted records into a store that nobody else uses yet. It ingests tables and so bypasses the
// memtables. If it fails, the store must not be used. One goroutine uses it.
type Load struct {
	db   *DB
	made int
}

// NewLoad starts a Load. Records in a memtable must not lie between those that it adds.
func (db *DB) NewLoad() *Load { return &Load{db: db} }

// Create starts a table. If final is true, no later table of this Load overlaps it. It is then compressed,
// because it will not be compacted soon.
func (l *Load) Create(final bool) (*TableWriter, error) {
	l.made++
	level := 0
	if final {
		level = len(l.db.Metrics().Levels) - 1
	}
	// Pebble removes files with such a name when it opens.
	return createTable(l.db.fs, l.db.fs.PathJoin(l.db.dir, fmt.Sprintf("temporary.%06d.dbtmp", l.made)), level)
}

// Add closes tables that do not overlap each other, and moves them into the store. They hide the records of
// earlier tables with the same keys.
func (l *Load) Add(tables ...*TableWriter) (err error) {
	defer Recover(&err)
	var paths []string
	for _, t := range tables {
		err = errors.Join(err, t.Close())
		paths = append(paths, t.path)
	}
	if err != nil {
		return err
	}
	return WrapRead("move tables in", l.db.engine.Ingest(context.Background(), paths))
}
