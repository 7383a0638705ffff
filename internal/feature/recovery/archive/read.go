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
	"holdfast/internal/state/command"
)

var (
	errTruncated = fmt.Errorf("%w: its end is missing", ErrDamaged)
	errRow       = fmt.Errorf("%w: a row is damaged", ErrDamaged)
	errFooter    = fmt.Errorf("%w: its footer does not match its contents", ErrDamaged)
)

// Reader reads one file from its beginning to its end, or the rows of some keys.
type Reader struct {
	Header        Header
	RestorePoints []RestorePoint
	// CompleteFrom is the first revision from which on the file has every version of each key, or 0 if it lacks none.
	CompleteFrom ident.Revision

	in         io.Reader
	offset     uint64    // how much of in was read
	keys       *KeyRange // nil for all
	blocksOnly bool      // in has nothing but the blocks that may hold the keys
	zstd       *zstd.Decoder

	// The rows of a block are encoded relative to the rows before them.
	block       codec.Reader // what is left of the current block
	authors     []*Author
	unixTime    int64
	previousKey []byte

	row      Row
	spareKey []byte // the memory of the row before, which the next key takes
	rows     uint64
	done     bool
	err      error
	file     File
	name     string // of the file, for errors; may be empty
}

// NewReader reads the header and the restore points at the beginning of a file.
func NewReader(in io.Reader) (*Reader, error) {
	b, err := io.ReadAll(io.LimitReader(in, int64(headerLen)))
	if err != nil {
		return nil, err
	}
	header, pointBytes, err := decodeHeader(b)
	if err != nil {
		return nil, err
	}
	r := &Reader{Header: header, in: in, offset: uint64(headerLen)}
	if b, err = r.read(pointBytes); err != nil {
		return nil, err
	}
	if r.RestorePoints, err = decodeRestorePoints(b); err != nil {
		return nil, err
	}
	r.CompleteFrom = completeFrom(&r.Header, r.RestorePoints)
	return r, nil
}

// LastPoint returns the restore point at which the file ends.
func (r *Reader) LastPoint() RestorePoint { return r.RestorePoints[len(r.RestorePoints)-1] }

// Next moves to the next row. It returns false at the end and after an error; see Err.
func (r *Reader) Next() bool {
	for !r.done && r.err == nil {
		if r.block.Left() == 0 {
			r.err = r.readBlock()
		} else if r.err = r.decodeRow(); r.err == nil {
			if r.keys == nil || r.keys.contains(r.row.Key) {
				return true
			}
			r.done = !r.keys.before(r.row.Key)
		}
	}
	return false
}

// Row returns the current row, which is valid until the next call of Next. Its record stays valid.
func (r *Reader) Row() *Row { return &r.row }

// Err returns the error that has ended the reading, or nil if the file was read to its end.
func (r *Reader) Err() error {
	if r.err == nil || r.name == "" {
		return r.err
	}
	return &FileError{r.file, r.name, r.err}
}

// decodeRow decodes the next row of the block into r.row, and checks that the rows are in order. Key and time are stored as
// differences from the row before. The length of the record is stored plus one, so that 0 can mark a deletion.
func (r *Reader) decodeRow() error {
	in, previous := &r.block, r.row
	shared, suffix := in.Uvarint(), in.Span()
	if shared > uint64(len(r.previousKey)) {
		return errRow
	}
	r.row = Row{Key: append(append(r.spareKey[:0], r.previousKey[:shared]...), suffix...), At: in.Uvarint()}
	if r.Header.format > 1 {
		r.unixTime += in.Varint()
		r.row.UnixTime, r.row.Author = r.unixTime, r.decodeAuthor()
	}
	length := in.Uvarint()
	if r.row.Deleted = length == 0; !r.row.Deleted {
		r.row.Record = in.Bytes(length - 1)
	}
	if in.Failed || len(r.row.Key) == 0 || r.rows > 0 && previous.compare(&r.row) >= 0 {
		return errRow
	}
	r.previousKey, r.spareKey = r.row.Key, previous.Key
	r.rows++
	return nil
}

// decodeAuthor reads who made the change of a row, or returns nil if that is unknown. Authors are numbered within a block from 1,
// and 0 is none. A number that is used for the first time is followed by the author in full.
func (r *Reader) decodeAuthor() *Author {
	in := &r.block
	number := in.Uvarint()
	if number == uint64(len(r.authors))+1 {
		r.authors = append(r.authors, &Author{Caller: command.ReadCaller(in), Cause: string(in.Span())})
	}
	if in.Failed = in.Failed || number > uint64(len(r.authors)); in.Failed || number == 0 {
		return nil
	}
	return r.authors[number-1]
}

// read returns the next n bytes of the file. It takes memory only for what is there, whatever a damaged length says.
func (r *Reader) read(n int) ([]byte, error) {
	b := bytes.NewBuffer(make([]byte, 0, min(n, 1<<20)+bytes.MinRead))
	copied, err := io.CopyN(b, r.in, int64(n))
	if r.offset += uint64(copied); err == io.EOF {
		err = errTruncated
	}
	return b.Bytes(), err
}

// readBlock reads and decompresses the next block. After the last one it checks the end of the file, and sets done.
func (r *Reader) readBlock() error {
	prefix, err := r.read(4)
	if r.done = r.blocksOnly && len(prefix) == 0 && err == errTruncated; r.done {
		return nil
	} else if err != nil {
		return err
	}
	length := binary.BigEndian.Uint32(prefix)
	if r.done = length == 0; r.done {
		return r.checkEnd()
	} else if length > maxBlock {
		return fmt.Errorf("%w: a block has %d bytes", ErrDamaged, length)
	}
	b, err := r.read(1 + int(length) + 4)
	if err != nil {
		return err
	}
	body, sum := b[:1+length], b[1+length:]
	if codec.Checksum(prefix, body) != binary.BigEndian.Uint32(sum) {
		return fmt.Errorf("%w: the checksum of a block does not match", ErrDamaged)
	}
	rows, err := r.decompress(body[0], body[1:])
	if err != nil || len(rows) == 0 {
		return fmt.Errorf("%w: a block cannot be unpacked", ErrDamaged)
	}
	r.block, r.authors, r.unixTime, r.previousKey = codec.NewReader(rows), r.authors[:0], 0, nil
	return nil
}

func (r *Reader) decompress(method byte, b []byte) (_ []byte, err error) {
	switch method {
	case methodPlain:
		return b, nil
	case methodS2:
		if n, err := s2.DecodedLen(b); err != nil || n > maxS2 {
			return nil, ErrDamaged
		}
		return s2.Decode(nil, b)
	case methodZstd:
		if r.zstd == nil {
			if r.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBlock)); err != nil {
				return nil, err
			}
		}
		return r.zstd.DecodeAll(b, nil)
	}
	return nil, ErrDamaged
}

// checkEnd reads and checks everything after the blocks.
func (r *Reader) checkEnd() error {
	check := r.checkFooter
	if r.Header.format == 1 {
		check = r.checkFooterV1
	}
	if err := check(); err != nil {
		return err
	}
	if _, err := r.read(1); err != errTruncated {
		return cmp.Or(err, fmt.Errorf("%w: it has trailing data", ErrDamaged))
	}
	return nil
}

// checkFooterV1 checks the footer of version 1: the row count, the file length, and a checksum that also covers the
// zero length before them.
func (r *Reader) checkFooterV1() error {
	b, err := r.read(8 + 8 + 4)
	want := codec.Seal(codec.AppendUint64s(make([]byte, 4), r.rows, r.offset))
	if err == nil && !bytes.Equal(b, want[4:]) {
		return errFooter
	}
	return err
}

// checkFooter reads what follows the last block: the block index, the Bloom filter and the footer. It verifies their checksums,
// and that the footer has the row count and the offsets that this reader has seen.
func (r *Reader) checkFooter() error {
	want := footer{rows: r.rows, index: r.offset}
	b, err := r.readCounted(1, 4) // the index: a count of bytes, those bytes, and a checksum
	if err != nil {
		return err
	}
	if _, _, err := findBlocks(b, nil, nil); err != nil {
		return err
	}
	want.filter = r.offset
	if b, err = r.readCounted(filterBlockLen, 0); err != nil {
		return err
	}
	for block := range slices.Chunk(b[4:], filterBlockLen) {
		if _, intact := codec.Unseal(block); !intact {
			return errIndex
		}
	}
	if b, err = r.read(footerLen); err != nil {
		return err
	}
	found, ok := decodeFooter(b)
	if want.length, want.completeFrom = r.offset, found.completeFrom; !ok || found != want {
		return errFooter
	}
	return nil
}

// readCounted reads a 32-bit count, that many items of size bytes, and extra further bytes. It returns all of it.
func (r *Reader) readCounted(size, extra int) ([]byte, error) {
	count, err := r.read(4)
	if err != nil {
		return nil, err
	}
	n := int64(binary.BigEndian.Uint32(count)) * int64(size)
	if n > maxBlock {
		return nil, fmt.Errorf("%w: its index has %d bytes", ErrDamaged, n)
	}
	rest, err := r.read(int(n) + extra)
	return append(count, rest...), err
}
