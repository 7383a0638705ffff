package store

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/directory"
)

// Purge rewrites every table. When it returns nil, no file of the store has the value of a record
// that was deleted or overwritten before the call.
//
// It calls wait while snapshots or iterators from before the call are open, and while old tables are being removed. The
// errors are those of wait and of Merge. Purge may be interrupted at any point: it changes no record.
func (db *DB) Purge(ctx context.Context, wait func() error) error {
	now, err := db.FlushSeqNum()
	for err == nil && db.HasSnapshotBefore(now) {
		err = wait()
	}
	if err != nil {
		return err
	}
	db.monitor.copying.Add(1)
	defer db.monitor.copying.Add(-1)
	old, _, err := db.tableNames()
	if err != nil {
		return err
	}
	// The store has no range keys, so this deletes nothing. But it overlaps every table, and merging
	// it rewrites them all. Pebble would otherwise leave the last level alone.
	if err := db.deleteRangeKeys(); err != nil {
		return err
	}
	for {
		if err := db.merge(ctx, firstKey, lastKey); err != nil {
			return err
		}
		current, merged, err := db.tableNames()
		if err != nil {
			return err
		}
		if !merged {
			continue
		}
		for name := range old {
			if current[name] {
				return fmt.Errorf("the table %s was not rewritten", name)
			}
		}
		return db.awaitRemovals(wait)
	}
}

// deleteRangeKeys deletes nothing, but overlaps every table, so that the next merge (compaction) rewrites them all.
func (db *DB) deleteRangeKeys() (err error) {
	defer Recover(&err)
	return WrapRead("mark all tables for a merge", db.RangeKeyDelete(firstKey, lastKey, pebble.NoSync))
}

// tableNames returns the names of the tables and blob files. merged reports that no table above the last level has a
// deletion of range keys. Purge writes one over all keys to have every table rewritten, so merged means that this is
// done.
func (db *DB) tableNames() (names map[string]bool, merged bool, err error) {
	levels, err := db.SSTables(pebble.WithProperties())
	names, merged = make(map[string]bool), true
	for i, level := range levels {
		for _, t := range level {
			names[t.BackingSSTNum.String()+".sst"] = true
			merged = merged && (i == len(levels)-1 || t.Properties.NumRangeKeyDels == 0)
		}
	}
	err = errors.Join(err, db.eachBlob(func(f TableFile) { names[db.fs.PathBase(f.Path)] = true }))
	return names, merged, WrapRead("list the tables", err)
}

// awaitRemovals calls wait until Pebble has removed the table files that are obsolete now, and then syncs the
// directory. Files that become obsolete later are not waited for.
func (db *DB) awaitRemovals(wait func() error) error {
	var awaited map[string]bool
	for {
		files, err := db.fs.List(db.dir)
		if err != nil {
			return fmt.Errorf("list the store %s: %w", db.dir, err)
		}
		// A table that is being written now is current later.
		current, _, err := db.tableNames()
		if err != nil {
			return err
		}
		files = slices.DeleteFunc(files, func(name string) bool {
			return !IsDataFile(name) || current[name] || awaited != nil && !awaited[name]
		})
		if len(files) == 0 {
			return directory.SyncDir(db.fs, db.dir)
		}
		awaited = make(map[string]bool)
		for _, name := range files {
			awaited[name] = true
		}
		if err := wait(); err != nil {
			return err
		}
	}
}
