package etcdfile

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/s2"
)

// A spool is the one temporary file of a snapshot. It consists of runs, and a run has records in the order of their
// keys. The keys and the values of a run are two streams, so that the pages can be counted without reading the values:
//
//	keys    for each record: length of the key (uvarint) | key | length of the value (uvarint)
//	values  the values, one after another
//
// Each stream is compressed with S2, whose checksums also show a write that the disk has lost. Nothing reads the file
// after a crash, so it is never synced.
type spool struct {
	file vfs.File
	size int64
	room func(bytes int64) error // see ExportConfig.Room
}

// run locates the streams of a run in the spool.
type run struct{ keysAt, valuesAt, end int64 }

const (
	// spoolBlockBytes is how much is compressed together. Reading a run takes four such blocks of memory.
	spoolBlockBytes = 32 << 10
	// spoolWriteBytes is how much is written with one system call.
	spoolWriteBytes = 256 << 10
)

// Write appends to the file if the disk has room.
func (s *spool) Write(p []byte) (int, error) {
	if err := s.room(int64(len(p))); err != nil {
		return 0, err
	}
	n, err := s.file.Write(p)
	s.size += int64(n)
	return n, err
}

// addRun appends a run of count records. record returns each twice, and may reuse its memory.
func (s *spool) addRun(count int, record func(i int) (key, value []byte)) (r run, err error) {
	r.keysAt = s.size
	var entry []byte
	err = s.addStream(count, func(i int) []byte {
		key, value := record(i)
		entry = append(binary.AppendUvarint(entry[:0], uint64(len(key))), key...)
		entry = binary.AppendUvarint(entry, uint64(len(value)))
		return entry
	})
	if err != nil {
		return r, err
	}
	r.valuesAt = s.size
	err = s.addStream(count, func(i int) []byte {
		_, value := record(i)
		return value
	})
	r.end = s.size
	return r, err
}

// addStream appends a compressed stream of count parts.
func (s *spool) addStream(count int, part func(i int) []byte) error {
	if count == 0 {
		return nil
	}
	buffered := bufio.NewWriterSize(s, spoolWriteBytes)
	out := s2.NewWriter(buffered, s2.WriterConcurrency(1), s2.WriterBlockSize(spoolBlockBytes))
	for i := range count {
		if _, err := out.Write(part(i)); err != nil {
			return err
		}
	}
	if err := out.Close(); err != nil {
		return err
	}
	return buffered.Flush()
}

// runReader reads the records of a run. It is ahead of values, from which the caller reads each value in turn.
type runReader struct {
	keys   *bufio.Reader
	values io.Reader
	at     int64 // where the run is in the spool

	key  []byte // of the current record
	size int    // of its value
}

// open returns a reader that is before the first record of r.
func (s *spool) open(r run) *runReader {
	stream := func(from, to int64) io.Reader {
		return s2.NewReader(io.NewSectionReader(s.file, from, to-from), s2.ReaderMaxBlockSize(spoolBlockBytes))
	}
	keys := bufio.NewReader(stream(r.keysAt, r.valuesAt))
	return &runReader{keys: keys, values: stream(r.valuesAt, r.end), at: r.keysAt}
}

// next moves to the next record. It returns io.EOF if there is none.
func (r *runReader) next() error {
	length, err := binary.ReadUvarint(r.keys)
	if err != nil {
		return err
	}
	r.key = slices.Grow(r.key[:0], int(length))[:length]
	if _, err := io.ReadFull(r.keys, r.key); err != nil {
		return noEOF(err)
	}
	length, err = binary.ReadUvarint(r.keys)
	r.size = int(length)
	return noEOF(err)
}

// noEOF turns the end of a stream into a failure, for places at which the stream must go on.
func noEOF(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
