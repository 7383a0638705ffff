package archive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"holdfast/internal/lib/codec"
	"holdfast/internal/state/command"
)

// Reader reads one file from its beginning to its end, or the rows of some keys.
type Reader struct {
	Header        Header
	RestorePoints []RestorePoint

	in         countingReader
	keys       *KeyRange // nil for all
	blocksOnly bool      // in has nothing but the blocks that may hold them
	authors    []*Author // of the block
	when       int64     // of the row before

	zstd *zstd.Decoder
	rest []byte // of the current block
	row  Row
	key  []byte // of the row before, whose memory the next key takes
	rows uint64
	done bool
	err  error
	file File
	name string // of the file, for errors; may be empty
}

type countingReader struct {
	in io.Reader
	n  uint64
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.in.Read(b)
	c.n += uint64(n)
	return n, err
}

// NewReader reads the beginning of a file.
func NewReader(in io.Reader) (*Reader, error) {
	r := &Reader{in: countingReader{in: in}}
	var err error
	r.Header, r.RestorePoints, err = readHeader(&r.in)
	return r, err
}

// Next moves to the next row. It returns false at the end and after an error; see Err.
func (r *Reader) Next() bool {
	for r.next() {
		switch {
		case r.keys == nil || r.keys.contains(r.row.Key):
			return true
		case !r.keys.before(r.row.Key):
			r.done = true
			return false
		}
	}
	return false
}

// next decodes the next row, whatever its key, and checks that the rows are in order.
func (r *Reader) next() bool {
	if r.done || r.err != nil {
		return false
	}
	before := r.row
	shared := before.Key
	if len(r.rest) == 0 {
		if !r.readBlock() {
			return false
		}
		shared = nil // the first row of a block has its whole key
	}
	if !r.decode(shared) || r.rows > 0 && before.compare(&r.row) >= 0 {
		r.err = fmt.Errorf("%w: a row is damaged", ErrDamaged)
		return false
	}
	r.rows++
	r.key = before.Key
	return true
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

// decode reads the next row of the block, and reports whether it is well formed. before is the previous key. A row is:
// shared key length, rest of the key, At, time difference, author number, and 0 or 1 + length with the record.
func (r *Reader) decode(before []byte) bool {
	ok := true
	number := func() uint64 {
		v, n := binary.Uvarint(r.rest)
		if n <= 0 {
			ok = false
			return 0
		}
		r.rest = r.rest[n:]
		return v
	}
	take := func(n uint64) []byte {
		if !ok || n > uint64(len(r.rest)) {
			ok = false
			return nil
		}
		b := r.rest[:n:n]
		r.rest = r.rest[n:]
		return b
	}
	shared := number()
	rest := take(number())
	if !ok || shared > uint64(len(before)) || shared+uint64(len(rest)) == 0 {
		return false
	}
	r.row = Row{Key: append(append(r.key[:0], before[:shared]...), rest...), At: number()}
	if r.Header.format > 1 {
		r.when += unzigzag(number())
		r.row.UnixTime = r.when
		if who := number(); who > 0 && ok {
			if r.row.Author, ok = r.author(who); !ok {
				return false
			}
		}
	}
	length := number()
	if r.row.Deleted = length == 0; !r.row.Deleted {
		r.row.Record = take(length - 1)
	}
	return ok
}

// unzigzag undoes the encoding of a signed number as a varint.
func unzigzag(v uint64) int64 { return int64(v>>1) ^ -int64(v&1) }

// author returns the author with a number. The first row that names one has it in full.
func (r *Reader) author(number uint64) (*Author, bool) {
	switch n := uint64(len(r.authors)); {
	case number <= n:
		return r.authors[number-1], true
	case number > n+1:
		return nil, false
	}
	in := codec.NewReader(r.rest)
	a := &Author{Caller: command.ReadCaller(&in), Cause: string(in.Span())}
	r.rest = r.rest[len(r.rest)-in.Left():]
	r.authors = append(r.authors, a)
	return a, !in.Failed
}

// readBlock reads the next block, or the end of the file.
func (r *Reader) readBlock() bool {
	var head [5]byte
	r.authors, r.when = r.authors[:0], 0
	if _, err := io.ReadFull(&r.in, head[:4]); err != nil {
		if r.blocksOnly && errors.Is(err, io.EOF) {
			r.done = true
			return false
		}
		r.err = eofAsDamage(err)
		return false
	}
	length := binary.BigEndian.Uint32(head[:])
	if length == 0 {
		r.readEnd()
		return false
	}
	if length > maxBlock {
		r.err = fmt.Errorf("%w: a block has %d bytes", ErrDamaged, length)
		return false
	}
	b, err := readN(&r.in, 1+int(length)+4)
	if err != nil {
		r.err = err
		return false
	}
	end := len(b) - 4
	if sum := codec.Checksum(head[:4], b[:end]); sum != binary.BigEndian.Uint32(b[end:]) {
		r.err = fmt.Errorf("%w: the checksum of a block does not match", ErrDamaged)
		return false
	}
	if r.rest, err = r.decompress(b[0], b[1:end]); err != nil || len(r.rest) == 0 {
		r.err = fmt.Errorf("%w: a block cannot be unpacked", ErrDamaged)
		return false
	}
	return true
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

// readEnd checks everything after the blocks. Version 1 ends with the row count, the file length and a CRC-32C.
func (r *Reader) readEnd() {
	if r.Header.format > 1 {
		if r.err = r.checkFooter(); r.err == nil {
			r.done = true
		}
		return
	}
	b := make([]byte, 24)
	if _, err := io.ReadFull(&r.in, b[4:]); err != nil {
		r.err = eofAsDamage(err)
		return
	}
	if codec.Checksum(b[:20]) != binary.BigEndian.Uint32(b[20:]) || binary.BigEndian.Uint64(b[4:]) != r.rows || binary.BigEndian.Uint64(b[12:]) != r.in.n {
		r.err = fmt.Errorf("%w: its footer does not match its contents", ErrDamaged)
		return
	}
	if r.err = r.checkEOF(); r.err == nil {
		r.done = true
	}
}

func (r *Reader) checkEOF() error {
	n, err := r.in.Read(make([]byte, 1))
	if n > 0 {
		return fmt.Errorf("%w: it has trailing data", ErrDamaged)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// checkFooter reads and checks the index, the filter and the footer.
func (r *Reader) checkFooter() error {
	want := footer{rows: r.rows, index: r.in.n}
	b, err := r.readCounted(1, 4)
	if err != nil {
		return err
	}
	if _, _, err := findBlocks(b, nil, nil); err != nil {
		return err
	}
	want.filter = r.in.n
	if b, err = r.readCounted(filterBlockLen, 0); err != nil {
		return err
	}
	for b = b[4:]; len(b) > 0; b = b[filterBlockLen:] {
		if _, err := mayContain(b[:filterBlockLen], 0); err != nil {
			return err
		}
	}
	if b, err = readN(&r.in, footerLen); err != nil {
		return err
	}
	want.length = r.in.n
	foot, ok := decodeFooter(b)
	if want.completeFrom = foot.completeFrom; !ok || foot != want {
		return fmt.Errorf("%w: its footer does not match its contents", ErrDamaged)
	}
	return r.checkEOF()
}

// readCounted reads a 32-bit count, that many items of size bytes, and more further bytes. It returns all of it.
func (r *Reader) readCounted(size, more int) ([]byte, error) {
	count, err := readN(&r.in, 4)
	if err != nil {
		return nil, err
	}
	n := int64(binary.BigEndian.Uint32(count)) * int64(size)
	if n > maxBlock {
		return nil, fmt.Errorf("%w: its index has %d bytes", ErrDamaged, n)
	}
	rest, err := readN(&r.in, int(n)+more)
	return append(count, rest...), err
}
