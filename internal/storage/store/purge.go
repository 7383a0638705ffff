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
	db.waitingPurges.Add(1)
	for err == nil && db.HasSnapshotBefore(now) {
		err = wait()
	}
	db.waitingPurges.Add(-1)
	if err != nil {
		return err
	}
	if err := db.purgeTables(ctx); err != nil {
		return err
	}
	if err := db.purgeBlobs(ctx); err != nil {
		return err
	}
	return db.awaitRemovals(wait)
}

// PurgeWaits reports whether a Purge waits for snapshots. A reader that can continue in a new snapshot should do so.
func (db *DB) PurgeWaits() bool { return db.waitingPurges.Load() > 0 }

// purgeTables merges every table into the last level. Then no table has a deleted record, or refers to its value.
func (db *DB) purgeTables(ctx context.Context) error {
	old, _, err := db.tableNames()
	if err != nil {
		return err
	}
	if err := db.deleteRangeKeys(allKeys); err != nil {
		return err
	}
	for {
		if err := db.merge(ctx, allKeys); err != nil {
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
			if current[name] && !isBlob(name) {
				return fmt.Errorf("the table %s was not rewritten", name)
			}
		}
		return nil
	}
}

// purgeBlobs replaces the blob files that may have a deleted value. It follows purgeTables, so no table refers to such
// a value, and later merges cannot copy it: only the files that exist now may have one.
func (db *DB) purgeBlobs(ctx context.Context) error {
	if !db.canShrink || db.roomToCopyValues() {
		return db.rewriteAllBlobs(ctx)
	}
	old, err := db.blobFiles()
	if err != nil {
		return err
	}
	return db.shrinkBlobs(ctx, func() (bool, error) {
		current, err := db.blobFiles()
		for id, f := range old {
			if f.referenced < f.values && current[id].number == f.number {
				return false, err
			}
		}
		return true, err
	})
}

// rewriteAllBlobs rewrites spans until none of the present blob files is left.
func (db *DB) rewriteAllBlobs(ctx context.Context) error {
	all, err := db.survey(allKeys)
	old := make(map[uint64]bool)
	for _, id := range all.blobs {
		old[id] = true
	}
	isOld := func(id uint64) bool { return old[id] }
	for again := false; err == nil && slices.ContainsFunc(all.blobs, isOld); again = true {
		err = db.eachSpan(ctx, allKeys, func(span pebble.KeyRange) error {
			s, err := db.survey(span)
			if err != nil || !slices.ContainsFunc(s.blobs, isOld) {
				return err
			}
			if again {
				s.depth = minBlobDepth // the way through the tables drops the references, whatever is written meanwhile
			}
			return db.rewrite(ctx, span, s.depth)
		})
		if err == nil {
			all, err = db.survey(allKeys)
		}
	}
	return err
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
