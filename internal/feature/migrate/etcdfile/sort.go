package etcdfile

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// sorter sorts records by key. It sorts as many as fit into memory, writes them to a file, and
// finally merges the files by reading them together. It has no goroutines, so each call returns its
// own failure, for example that the disk is full.
type sorter struct {
	fs      vfs.FS
	prefix  string
	options *pebble.Options
	files   []string
	data    []byte // of records; used again for each file
	records []sortedRecord
	room    func(bytes int64) error // see ExportConfig.Room
}

// sortedRecord has offsets in sorter.data.
type sortedRecord struct{ key, value, end int }

// sortBytes is how much is sorted in memory at first. The amount grows with the number of files, so
// that not too many are open at the same time: 50 GB make about 600 files.
const sortBytes = 16 << 20

// sortBlockBytes is how much of a file is written or read with one system call.
const sortBlockBytes = 64 << 10

// newSorter returns a sorter whose files have paths that begin with prefix.
func newSorter(fs vfs.FS, prefix string, room func(bytes int64) error) *sorter {
	o := &pebble.Options{FormatMajorVersion: pebble.FormatMinSupported} // blocks of rows are cheaper to write than columns
	o.Levels[0].BlockSize = sortBlockBytes
	o.EnsureDefaults()
	return &sorter{fs: fs, prefix: prefix, options: o, room: room}
}

// put adds a record. Keys must be unique.
func (s *sorter) put(key, value []byte) error {
	at := len(s.data)
	if cap(s.data)-at < len(key)+len(value) {
		s.data = slices.Grow(s.data, at) // append alone would grow it in many small steps
	}
	s.data = append(append(s.data, key...), value...)
	s.records = append(s.records, sortedRecord{at, at + len(key), len(s.data)})
	if len(s.data) < sortBytes*(1+len(s.files)/64) {
		return nil
	}
	return s.flush()
}

// flush writes the records in memory to a new file.
func (s *sorter) flush() (err error) {
	if len(s.records) == 0 {
		return nil
	}
	if err := s.room(int64(len(s.data))); err != nil {
		return err
	}
	slices.SortFunc(s.records, func(a, b sortedRecord) int { return bytes.Compare(s.data[a.key:a.value], s.data[b.key:b.value]) })
	path := fmt.Sprintf("%s-%d", s.prefix, len(s.files))
	f, err := s.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	out := objstorageprovider.NewFileWritable(unsyncedFile{f})
	w := sstable.NewWriter(out, s.options.MakeWriterOptions(0, s.options.FormatMajorVersion.MaxTableFormat()))
	for _, r := range s.records {
		if err := w.Set(s.data[r.key:r.value], s.data[r.value:r.end]); err != nil {
			return errors.Join(err, w.Close())
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	s.files, s.records, s.data = append(s.files, path), s.records[:0], s.data[:0]
	return nil
}

// unsyncedFile leaves out the sync with which Pebble ends a table. Nothing reads a sorter's file after a crash, and
// the checksums of its blocks show a write that has failed.
type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error { return nil }

// sorted returns all records in order. The caller closes the iterator, and must not call put again.
func (s *sorter) sorted() (*pebble.Iterator, error) {
	if err := s.flush(); err != nil {
		return nil, err
	}
	s.data, s.records = nil, nil
	files := make([][]sstable.ReadableFile, 0, len(s.files))
	for _, path := range s.files {
		f, err := s.fs.Open(path)
		if err != nil {
			for _, open := range files {
				_ = open[0].Close()
			}
			return nil, err
		}
		files = append(files, []sstable.ReadableFile{f})
	}
	return pebble.NewExternalIter(s.options, nil, files)
}
