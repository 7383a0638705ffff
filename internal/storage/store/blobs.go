package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/wakeup"
)

// Large values lie in Pebble's blob files, and tables refer to them. So a scan of keys does not read them, and most
// merges do not copy them. Pebble guards these files less than tables; docs/dev/design/0019 lists what is added here.

const (
	// LargeValueBytes is the size from which a value goes into a blob file.
	LargeValueBytes = 4 << 10
	// blobDepth is how many blob files may have values of one key range. A merge that finds more copies the values.
	// Copying pays only for small files, so one more is allowed for each bytesPerDepth of the values that are in use.
	blobDepth     = 48
	bytesPerDepth = 2 << 20
	// minBlobDepth is the lowest limit that Pebble allows.
	minBlobDepth = 1
	// wideTables is the number of tables above which a merge leaves that to later, smaller ones. Pebble limits a merge of
	// level 0 by its tables alone. With their values it may have gigabytes, and writes would wait until it ends.
	wideTables = 48
	// blobFooterBytes is the size of the footer with which a blob file ends.
	blobFooterBytes = 38
)

func isBlob(name string) bool { return strings.HasSuffix(name, ".blob") }

// IsDataFile reports whether name is that of a table or a blob file.
func IsDataFile(name string) bool { return strings.HasSuffix(name, ".sst") || isBlob(name) }

// UseBlobs lets the store write blob files. Call it once no release without them can run on the store.
func (db *DB) UseBlobs() {
	db.monitor.blobs.Store(true)
	db.useBlobs.Do(func() { wakeup.Signal(db.monitor.changed) })
}

// blobPolicy tells Pebble what the next flush or merge does with large values, and whether to shrink blob files.
func (a *monitor) blobPolicy() pebble.ValueSeparationPolicy {
	return pebble.ValueSeparationPolicy{
		Enabled:               a.blobs.Load(),
		MinimumSize:           LargeValueBytes,
		MaxBlobReferenceDepth: max(int(a.nextDepth.Load()), minBlobDepth),
		TargetGarbageRatio:    a.shrinker.garbageRatio(),
		RewriteMinimumAge:     math.MinInt64, // after the clock was set back, files have a negative age
	}
}

// depthFor returns the blob reference depth above which a merge copies values. Pebble announces each merge just
// before it calls blobPolicy. Of two merges that begin at once, one may get the other's depth, which costs only time.
func (a *monitor) depthFor(merge pebble.CompactionInfo) int {
	tables := 0
	for _, level := range merge.Input {
		tables += len(level.Tables)
	}
	values := min(a.blobBytes.Load(), uint64(tables)*a.disk.levelBytes) // about the most that the tables refer to
	switch {
	case a.rewriting.Load().endsWith(merge):
		return minBlobDepth
	case tables > wideTables:
		return math.MaxInt32
	case values >= a.disk.aboveReserve(a.disk.lastFree.Load()):
		return math.MaxInt32 // the old files stay while other tables refer to them, so the copy could raise the alarm
	}
	return min(blobDepth+int(a.blobBytes.Load()/bytesPerDepth), a.maxBlobDepth)
}

// eachBlob calls visit for the current blob files in the order of their ids. None is removed meanwhile.
func (db *DB) eachBlob(visit func(TableFile)) error {
	return db.withFiles(func(list fileList) {
		for _, id := range slices.Sorted(maps.Keys(list.blobs)) {
			f := list.blobs[id]
			visit(TableFile{f.number, db.monitor.disk.blobPath(f.number), f.bytes})
		}
	})
}

// blobFiles returns the current blob files by the ids with which tables refer to them.
func (db *DB) blobFiles() (files map[uint64]blobFile, err error) {
	err = db.withFiles(func(list fileList) { files = list.blobs })
	return files, err
}

// noteBlobNumbers records the numbers of the files that have been shrunk, by their ids. addBlobSizes cannot ask Pebble
// for them, because it also runs in flushes while the store is being closed.
func (db *DB) noteBlobNumbers() error {
	files, err := db.blobFiles()
	numbers := make(map[uint64]uint64)
	for id, f := range files {
		if f.number != id {
			numbers[id] = f.number
		}
	}
	db.monitor.disk.blobNumbers.Store(&numbers)
	return err
}

func (r *diskSpace) blobPath(number uint64) string {
	return r.fs.PathJoin(r.dir, fmt.Sprintf("%06d.blob", number))
}

// verifyBlobs refuses a store in which a blob file is missing or has the wrong size, as Pebble does for tables.
func (db *DB) verifyBlobs() (damage error) {
	err := db.eachBlob(func(f TableFile) {
		if info, err := db.fs.Stat(f.Path); isNotExist(err) || err == nil && uint64(info.Size()) != f.Bytes {
			damage = &Corruption{File: f.Path, Offset: -1, Err: fmt.Errorf("it is missing, or does not have %d bytes", f.Bytes)}
		}
	})
	return errors.Join(err, damage)
}

// openBlob opens a blob file for Pebble, which panics if it learns of damage at this point. So the error does not
// have Pebble's mark of corruption.
func (g *guardedFS) openBlob(name string, opts []vfs.OpenOption) (f vfs.File, err error) {
	if info, err := g.Stat(name); isNotExist(err) || err == nil && info.Size() < blobFooterBytes {
		return nil, g.monitor.damaged(name, -1, "it is missing or cut off")
	}
	if f, err = g.FS.Open(name, opts...); pebble.IsCorruptionError(err) {
		return nil, g.monitor.damaged(name, -1, err.Error())
	}
	return checkedBlob{f, name, g.monitor}, err
}

// damaged reports and returns a *Corruption.
func (a *monitor) damaged(file string, offset int64, what string) error {
	err := &Corruption{File: file, Offset: offset, Err: errors.New(what)}
	a.fail(err)
	return err
}

// checkedBlob is a blob file that Pebble reads. Pebble would return damage to the reader alone, without the name of the
// file. checkedBlob makes it a failure of the store (S4).
type checkedBlob struct {
	vfs.File
	name    string
	monitor *monitor
}

// ReadAt implements vfs.File. Pebble reads either one block, which ends with its checksum, or the footer, which begins with it.
func (f checkedBlob) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	stored := binary.LittleEndian.Uint32
	if errors.Is(err, io.EOF) || err == nil && pebbleSum(p[:n-4]) != stored(p[n-4:]) && pebbleSum(p[4:]) != stored(p) {
		err = f.monitor.damaged(f.name, offset, "checksum mismatch")
	}
	// The rewriter survives only a failed read of the footer, for which other readers of the file wait.
	if err != nil && len(p) != blobFooterBytes && calledByRewriter() {
		f.monitor.haltShrinking(fmt.Errorf("read the blob file %s: %w", f.name, err))
	}
	return n, err
}

// checkBlob reads every block of a blob file, and closes it. Its index block has a header of four bytes, and the
// offsets of the other blocks in its second column.
func checkBlob(ctx context.Context, file objstorage.Readable) error {
	defer file.Close()
	r, err := blob.NewFileReader(ctx, file, blob.FileReaderOptions{})
	if err != nil {
		return err
	}
	index, err := r.ReadIndexBlock(ctx, block.NoReadEnv, nil)
	if err != nil {
		return err
	}
	defer index.Release()
	columns := colblk.DecodeBlock(index.BlockData(), 4)
	offsets := colblk.DecodeColumn(&columns, 1, columns.Rows()+1, colblk.DataTypeUint, colblk.DecodeUnsafeUints)
	for i := range columns.Rows() {
		at := block.Handle{Offset: offsets.At(i), Length: offsets.At(i+1) - offsets.At(i) - block.TrailerLen}
		values, err := r.ReadValueBlock(ctx, block.NoReadEnv, nil, at)
		if err != nil {
			return err
		}
		values.Release()
	}
	return nil
}

// addBlobSizes adds to the size of each table an equal share of each blob file that it refers to.
func (r *diskSpace) addBlobSizes(tables []pebble.SSTableInfo) {
	users := make(map[uint64][]int)
	for i := range tables {
		for _, id := range tables[i].GetBlobReferenceFiles() {
			users[uint64(id)] = append(users[uint64(id)], i)
		}
	}
	for id, some := range users {
		number := id
		if shrunk := r.blobNumbers.Load(); shrunk != nil {
			number = cmp.Or((*shrunk)[id], id)
		}
		if info, err := r.fs.Stat(r.blobPath(number)); err == nil {
			for _, i := range some {
				tables[i].Size += uint64(info.Size()) / uint64(len(some))
			}
		}
	}
}
