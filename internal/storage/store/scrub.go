package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pause is called by long reads before each piece, with the size of the piece. It may block. An error ends the read.
type Pause func(bytes int) error

// TableFile is one table or blob file of the store.
type TableFile struct {
	Number uint64 // rises with every new table
	Path   string
	Bytes  uint64
}

// Tables returns the current tables and blob files, ordered by number. Compactions may replace them at any time.
func (db *DB) Tables() ([]TableFile, error) {
	levels, err := db.SSTables()
	if err != nil {
		return nil, WrapRead("list the tables of the store", err)
	}
	var tables []TableFile
	seen := make(map[uint64]bool)
	for _, level := range levels {
		for _, t := range level {
			number := uint64(t.BackingSSTNum)
			if seen[number] {
				continue
			}
			seen[number] = true
			tables = append(tables, TableFile{number, db.fs.PathJoin(db.dir, fmt.Sprintf("%s.sst", t.BackingSSTNum)), t.Size})
		}
	}
	err = db.eachBlob(func(f TableFile) { tables = append(tables, f) })
	slices.SortFunc(tables, func(a, b TableFile) int { return cmp.Compare(a.Number, b.Number) })
	return tables, err
}

// CheckTable reads every block of a table, bypassing the caches, and checks the checksums. The
// error is a *Corruption that names file and offset, the error of pause, or a failure to read. A
// table that a compaction replaces meanwhile counts as intact. CheckTable may run on an open store
// beside reads and writes. Damage is not reported to Options.OnFailure.
func (db *DB) CheckTable(t TableFile, pause Pause) error {
	err := db.checkTable(t.Path, pause)
	var c *Corruption
	switch {
	case err == nil:
		return nil
	case db.isGone(t.Path):
		// All tables existed when the store was opened, so a compaction has replaced this one. Its
		// space may be freed while it is read.
		return db.monitor.err()
	case errors.As(asCorruption(err), &c):
		return &Corruption{File: t.Path, Offset: c.Offset, Err: c.Err}
	}
	return fmt.Errorf("read the table %s: %w", t.Path, err)
}

// CheckEach calls CheckTable for these tables in their order, and returns the first error. It calls goOn before each
// read. An error of goOn ends the check, and is never reported as damage.
func (db *DB) CheckEach(tables []TableFile, goOn func() error) error {
	for _, table := range tables {
		var interrupted error
		err := db.CheckTable(table, func(int) error {
			interrupted = goOn()
			return interrupted
		})
		if err != nil {
			return cmp.Or(interrupted, err)
		}
	}
	return nil
}

func (db *DB) isGone(path string) bool {
	_, err := db.fs.Stat(path)
	return isNotExist(err)
}

// checkTable reads every block of one table.
func (db *DB) checkTable(path string, pause Pause) (err error) {
	defer recoverDamage(path, &err)
	f, err := db.fs.Open(path)
	if err != nil {
		return err
	}
	if pause != nil {
		f = pausedFile{f, pause}
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if isBlob(path) {
		return checkBlob(context.Background(), readable)
	}
	r, err := sstable.NewReader(context.Background(), readable, readerOptions(db.fs))
	if err != nil {
		return err // NewReader has closed the file
	}
	return errors.Join(r.ValidateBlockChecksums(), r.Close())
}

// pausedFile calls pause before each read.
type pausedFile struct {
	vfs.File
	pause Pause
}

func (f pausedFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.pause(len(p)); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}
