package store

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Check reads every block and every record of the store in dir, and returns the damaged files. It
// changes nothing. The error means that the store cannot be opened at all, or that reading failed
// for another reason than damage. The member must not be running.
func Check(fs vfs.FS, dir string) ([]*Corruption, error) {
	db, err := openUnverified(fs, dir, Options{}, true)
	if err != nil {
		return nil, err
	}
	defer db.Close(false) // its error would repeat what reading has found
	broken, err := db.CheckTables()
	if len(broken) > 0 || err != nil {
		return broken, err
	}
	if err := db.verify(); err != nil {
		return nil, fmt.Errorf("check the store %s: %w", dir, err)
	}
	return db.checkRecords()
}

// CheckTables reads every block of every table, bypassing the block cache, and returns the damaged
// files. It may run on an open store beside reads and writes. Damage is not reported to
// Options.OnFailure, so that the caller decides what to do.
func (db *DB) CheckTables() ([]*Corruption, error) {
	tables, err := db.Tables()
	if err != nil {
		return nil, err
	}
	var broken []*Corruption
	for _, t := range tables {
		err := db.CheckTable(t, nil)
		var c *Corruption
		switch {
		case errors.As(err, &c):
			broken = append(broken, c)
		case err != nil:
			return broken, err
		}
	}
	return broken, nil
}

// readerOptions returns the options for reading a table of a store.
func readerOptions(fs vfs.FS) sstable.ReaderOptions {
	p := pebbleOptions(fs, Options{}, newMonitor(nil))
	p.EnsureDefaults()
	return p.MakeReaderOptions()
}

// checkRecords reads all records. It checks that their keys are valid and ascending, and that all
// values can be read, including those in value blocks.
func (db *DB) checkRecords() ([]*Corruption, error) {
	var last []byte
	err := db.Visit(nil, nil, func(key, _ []byte) error {
		if err := ValidateKey(key); err != nil {
			return corrupted("the key %x: %w", key, err)
		}
		if last != nil && Compare(last, key) >= 0 {
			return corrupted("the key %x comes after %x", key, last)
		}
		last = append(last[:0], key...)
		return nil
	})
	if c, ok := errors.AsType[*Corruption](err); ok {
		return []*Corruption{c}, nil
	}
	return nil, err
}

// Visit calls f with each record in [lower, upper), in order; nil stands for no bound. key and
// value are valid during the call. An error of f ends the iteration and is returned.
func (db *DB) Visit(lower, upper []byte, f func(key, value []byte) error) error {
	if err := db.Enter(); err != nil {
		return err
	}
	defer db.Leave()
	return Walk(db, &pebble.IterOptions{LowerBound: lower, UpperBound: upper}, "walk over the store", f)
}
