package store

import (
	"context"
	"io"

	"github.com/cockroachdb/pebble/v2"
)

// This file has the methods of Pebble that other packages may call. They mean what they mean in Pebble.

// Reader is a store, a snapshot of it, or an indexed batch.
type Reader interface {
	Get(key []byte) (value []byte, closer io.Closer, err error)
	NewIter(o *pebble.IterOptions) (*pebble.Iterator, error)
}

// Get reads the latest value of a key. It is valid until closer is closed.
func (db *DB) Get(key []byte) (value []byte, closer io.Closer, err error) { return db.engine.Get(key) }

// NewIter returns an iterator over the present state, which may have a part of a batch; see Snapshot.
func (db *DB) NewIter(o *pebble.IterOptions) (*pebble.Iterator, error) { return db.engine.NewIter(o) }

// NewBatch returns an empty batch.
func (db *DB) NewBatch(options ...pebble.BatchOption) *pebble.Batch {
	return db.engine.NewBatch(options...)
}

// NewIndexedBatch returns an empty batch that can be read, together with the store.
func (db *DB) NewIndexedBatch() *pebble.Batch { return db.engine.NewIndexedBatch() }

// NewSnapshot returns the present state, which may have a part of a batch; see Snapshot.
func (db *DB) NewSnapshot() *pebble.Snapshot { return db.engine.NewSnapshot() }

// Set writes one record, as a batch of its own.
func (db *DB) Set(key, value []byte, o *pebble.WriteOptions) error {
	return db.engine.Set(key, value, o)
}

// Delete deletes one record, as a batch of its own.
func (db *DB) Delete(key []byte, o *pebble.WriteOptions) error { return db.engine.Delete(key, o) }

// Compact merges the tables of a range, without the checks for disk space of Merge.
func (db *DB) Compact(ctx context.Context, start, end []byte, parallel bool) error {
	return db.engine.Compact(ctx, start, end, parallel)
}

// EstimateDiskUsage returns about how many bytes of tables a range takes.
func (db *DB) EstimateDiskUsage(start, end []byte) (uint64, error) {
	return db.engine.EstimateDiskUsage(start, end)
}

// Metrics returns Pebble's statistics.
func (db *DB) Metrics() *pebble.Metrics { return db.engine.Metrics() }

// SSTables lists the tables of each level.
func (db *DB) SSTables(options ...pebble.SSTablesOption) ([][]pebble.SSTableInfo, error) {
	return db.engine.SSTables(options...)
}
