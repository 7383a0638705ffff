package archive

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// Row is the record of a key from a revision or index on.
type Row struct {
	Key     []byte // as it is in the store; for a version of a user's key without the revision
	At      uint64 // a revision for versions of keys, the index of a log entry for all others
	Record  []byte
	Deleted bool // there is no record from here on
	// Who has asked for the change, and when it was made, in seconds since 1970. They are nil and 0 where
	// nobody knows it, and for everything but versions of keys.
	Author   *Author
	UnixTime int64
}

// Author is the caller who changed a key.
type Author struct {
	command.Caller
	Cause string // why the cluster itself has deleted the key; empty if somebody has asked for it
}

// appendKey appends a key as the length of the prefix that it shares with the previous one, and the rest.
func appendKey(dst, previous, key []byte) []byte {
	shared := codec.SharedPrefixLen(previous, key)
	return codec.AppendSpan(binary.AppendUvarint(dst, uint64(shared)), key[shared:])
}

// compare orders rows by key, and those of one key from new to old.
func (r *Row) compare(o *Row) int {
	if c := bytes.Compare(r.Key, o.Key); c != 0 {
		return c
	}
	return cmp.Compare(o.At, r.At)
}

// The methods by which the rows of a block are compressed.
const (
	methodPlain = 0
	methodZstd  = 1
	methodS2    = 2
)

// Rows of changes gather until they have this many bytes. Segments are small and soon replaced, so
// they are compressed by the faster method, and in smaller blocks.
const (
	smallBlock = 64 << 10
	largeBlock = 256 << 10
	maxBlock   = 1 << 30 // uncompressed; one row can be as large as the largest request
	maxS2      = 1 << 20 // larger blocks are compressed by Zstandard, whose reader needs no trust in lengths
)

// Writer writes one file.
type Writer struct {
	out        io.Writer
	zstd       *zstd.Encoder // nil in a segment
	block      int
	buffer     []byte
	compressed []byte
	s2Buffer   []byte // what S2 has made
	key        []byte // of the last row
	at         uint64
	unixTime   int64
	rows       uint64
	size       uint64
	failed     error

	authors      map[Author]uint64 // of the block, with their numbers from 1
	index        indexWriter
	filter       *filterWriter  // nil in a base backup
	completeFrom ident.Revision // see footer
}

// WriteFile writes a file with the rows that eachRow passes to add, and returns its size.
func WriteFile(out io.Writer, h Header, points []RestorePoint, eachRow func(add func(*Row) error) error) (int64, error) {
	w := NewWriter(out, h, points)
	if err := eachRow(w.Add); err != nil {
		return 0, err
	}
	return w.Close()
}

// NewWriter begins a file. Its restore points are in order, and there is at least one.
func NewWriter(out io.Writer, h Header, points []RestorePoint) *Writer {
	w := &Writer{out: out, block: smallBlock, authors: map[Author]uint64{}, completeFrom: completeFrom(&h, points)}
	if h.Level != Segment {
		w.block = largeBlock
	}
	if h.Level != BaseBackup {
		w.filter = &filterWriter{}
	}
	list := encodeRestorePoints(points)
	w.write(append(encodeHeader(&h, len(list)), list...))
	return w
}

func (w *Writer) write(b []byte) {
	if w.failed == nil {
		_, w.failed = w.out.Write(b)
		w.size += uint64(len(b))
	}
}

// Add appends a row; rows must come in order, each once. Key and time are encoded as differences from the row before, and the
// record's length plus one, with 0 for a deletion. The error is that of the underlying writer.
func (w *Writer) Add(r *Row) error {
	last := Row{Key: w.key, At: w.at}
	invariant.Check(w.rows == 0 || last.compare(r) < 0, "a row of the archive at %x, %d comes after %x, %d", r.Key, r.At, w.key, w.at)
	previousKey := w.key
	if len(w.buffer) == 0 { // the first row of a block does not depend on earlier rows
		w.index.begin(w.key, r.Key)
		previousKey, w.unixTime = nil, 0
		clear(w.authors)
	}
	b := binary.AppendUvarint(appendKey(w.buffer, previousKey, r.Key), r.At)
	b = w.appendAuthor(binary.AppendVarint(b, r.UnixTime-w.unixTime), r.Author)
	if r.Deleted {
		b = append(b, 0)
	} else {
		b = append(binary.AppendUvarint(b, uint64(len(r.Record))+1), r.Record...)
	}
	w.buffer = b
	if w.filter != nil && r.Key[0] == store.FamilyVersion && !bytes.Equal(r.Key, w.key) {
		w.filter.add(r.Key)
	}
	w.key, w.at, w.unixTime = append(w.key[:0], r.Key...), r.At, r.UnixTime
	w.rows++
	if len(w.buffer) >= w.block {
		w.flush()
	}
	return w.failed
}

// AddAll sorts rows and appends them.
func (w *Writer) AddAll(rows []Row) error {
	slices.SortFunc(rows, func(a, b Row) int { return a.compare(&b) })
	for i := range rows {
		_ = w.Add(&rows[i]) // w.failed keeps the error
	}
	return w.failed
}

// appendAuthor appends the number that an author has in this block, or 0 for none. A new author follows in full.
func (w *Writer) appendAuthor(dst []byte, a *Author) []byte {
	if a == nil {
		return append(dst, 0)
	}
	if number, known := w.authors[*a]; known {
		return binary.AppendUvarint(dst, number)
	}
	w.authors[*a] = uint64(len(w.authors)) + 1
	return codec.AppendSpan(command.AppendCaller(binary.AppendUvarint(dst, w.authors[*a]), &a.Caller), a.Cause)
}

// flush writes the buffered rows as one block: length, method, compressed rows, CRC-32C. Rows that do not
// shrink are stored as they are.
func (w *Writer) flush() {
	if len(w.buffer) == 0 || w.failed != nil {
		return
	}
	b := append(w.compressed[:0], 0, 0, 0, 0, methodS2)
	if w.block == smallBlock && len(w.buffer) <= maxS2 {
		w.s2Buffer = s2.Encode(w.s2Buffer[:cap(w.s2Buffer)], w.buffer)
		b = append(b, w.s2Buffer...)
	} else {
		if w.zstd == nil {
			if w.zstd, w.failed = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1)); w.failed != nil {
				return
			}
		}
		b[4] = methodZstd
		b = w.zstd.EncodeAll(w.buffer, b)
	}
	if len(b)-5 >= len(w.buffer) {
		b = append(b[:5], w.buffer...)
		b[4] = methodPlain
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-5))
	b = codec.Seal(b)
	w.index.end(w.size, len(b))
	w.write(b)
	w.compressed, w.buffer = b, w.buffer[:0]
}

// Close ends the file and returns its size. It does not close the underlying writer.
func (w *Writer) Close() (size int64, err error) {
	w.flush()
	w.write(make([]byte, 4))
	foot := footer{rows: w.rows, index: w.size, completeFrom: w.completeFrom}
	w.write(w.index.encode())
	foot.filter = w.size
	w.write(w.filter.encode())
	foot.length = w.size + footerLen
	w.write(foot.encode())
	if w.failed != nil {
		return 0, fmt.Errorf("write a file of the archive: %w", w.failed)
	}
	return int64(w.size), nil
}
