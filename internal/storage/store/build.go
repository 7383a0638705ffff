package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/ident"
)

// TableWriter writes a table of records for Assemble.
type TableWriter struct {
	path string
	w    *sstable.Writer
}

const lastLevel = len(pebble.Options{}.Levels) - 1

// CreateTable starts a table at path.
func CreateTable(fs vfs.FS, path string) (*TableWriter, error) {
	return createTable(fs, path, lastLevel)
}

// createTable starts a table for a level. In a table for the last level Pebble ignores deletions,
// because no level lies below.
func createTable(fs vfs.FS, path string, level int) (*TableWriter, error) {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, fmt.Errorf("make the table %s: %w", path, err)
	}
	p := pebbleOptions(fs, Options{}, newMonitor(nil))
	p.EnsureDefaults()
	o := p.MakeWriterOptions(level, pebble.FormatMajorVersion(FormatMajorVersion).MaxTableFormat())
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: p.BytesPerSync})
	return &TableWriter{path, sstable.NewWriter(objstorageprovider.NewFileWritable(f), o)}, nil
}

// Add appends a record. Keys must be valid (see ValidateKey) and ascending.
func (t *TableWriter) Add(key, value []byte) error {
	if err := t.w.Set(key, value); err != nil {
		return fmt.Errorf("write the table %s: %w", t.path, err)
	}
	return nil
}

// Size returns the approximate size of the table so far, in bytes.
func (t *TableWriter) Size() uint64 { return t.w.Raw().EstimatedSize() }

// Close finishes the table. The table is durable when Close returns without an error.
func (t *TableWriter) Close() error {
	if err := t.w.Close(); err != nil {
		return fmt.Errorf("finish the table %s: %w", t.path, err)
	}
	return nil
}

// Assemble makes a store in dir, which must not contain one, from tables written by TableWriter. The tables must not
// overlap, and are moved into the store. The store gets the identity id and the mark of an adopted snapshot (see
// Adopted). Everything is durable when Assemble returns. Before that, Open returns ErrUnfinished or ErrAbsent.
func Assemble(fs vfs.FS, dir string, id ident.Identity, tables []string) (err error) {
	a := newMonitor(nil)
	pdb, err := createPebble(fs, dir, a)
	if err != nil {
		return fmt.Errorf("assemble the store %s: %w", dir, err)
	}
	db := &DB{engine: pdb, fs: fs, dir: dir, monitor: a}
	defer func() {
		if closeErr := db.Close(false); err == nil && closeErr != nil {
			err = fmt.Errorf("close the new store %s: %w", dir, closeErr)
		}
	}()
	if err := db.ingest(id, tables); err != nil {
		return fmt.Errorf("assemble the store %s: %w", dir, err)
	}
	return nil
}

// ingest moves the tables of a received snapshot into the store, and then writes and flushes the snapshot's position
// and the identity, which mark the store as finished. Pebble runs without its WAL, so ingested tables are durable only
// if no memtable overlaps them; here it is still empty.
func (db *DB) ingest(id ident.Identity, tables []string) (err error) {
	defer Recover(&err)
	if len(tables) > 0 {
		if err := db.engine.Ingest(context.Background(), tables); err != nil {
			return WrapRead("move the tables in", err)
		}
	}
	at, err := db.Applied()
	if err != nil {
		return err
	}
	b := db.NewBatch()
	defer b.Close()
	if err := errors.Join(b.Set(adoptedKey, encodeAdopted(at.Position), nil), b.Set(identityKey, encodeIdentity(FormatVersion, id), nil)); err != nil {
		return err
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		return err
	}
	return db.Flush()
}
