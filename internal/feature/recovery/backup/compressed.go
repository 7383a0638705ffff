package backup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/decompress"
)

// The decompressed size of a file may be maxDecompressedBase plus maxDecompressedRatio its compressed size. The
// content is already compressed, so real backups hardly shrink. The limit stops the reader if a
// file was crafted to decompress without end.
const (
	maxDecompressedBase  = 1 << 30
	maxDecompressedRatio = 100
)

// reader returns a reader of the original content, whether or not the file was compressed later.
// size is the size of the file on disk.
func (f *File) reader(file io.Reader, dir string, size int64) (*decompress.Reader, error) {
	r, err := decompress.NewReader(file, vfs.Default.PathJoin(dir, f.Name))
	if err != nil {
		return nil, decompressError(err)
	}
	r.Limit(maxDecompressedBase + maxDecompressedRatio*size)
	return r, nil
}

// decompressError converts errors of decompression to those of this package.
func decompressError(err error) error {
	switch {
	case errors.Is(err, decompress.ErrDamaged) && !errors.Is(err, ErrDamaged):
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	case errors.Is(err, decompress.ErrTooLarge):
		return fmt.Errorf("%w, which is %d times its size and 1 GiB; if it is a backup all the same, unpack it first", err, maxDecompressedRatio)
	}
	return err
}

// scanCompressed reads the header and the footer of a compressed file. It has to read the whole file, but keeps nothing else.
func (f *File) scanCompressed(r io.Reader) error {
	f.Size = 0
	read := func(b []byte) error {
		n, err := io.ReadFull(r, b)
		f.Size += int64(n)
		return eofAsDamage(err)
	}
	head := make([]byte, headerLen)
	n, err := io.ReadFull(r, head)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return decompressError(err)
	}
	f.Size = int64(n)
	if f.Header, err = decodeHeader(head[:n]); err != nil {
		return err
	}
	if f.Encrypted {
		n, err := f.readKeyBlock(r)
		if f.Size += n; err != nil {
			return err
		}
	}
	var end [footerLen]byte
	for {
		if err := read(end[:4]); err != nil {
			return err
		}
		block := int64(binary.BigEndian.Uint32(end[:]))
		if block == 0 {
			break
		}
		n, err := io.CopyN(io.Discard, r, block)
		f.Size += n
		if err != nil {
			return eofAsDamage(err)
		}
	}
	if err := read(end[4:]); err != nil {
		return err
	}
	if n, err := io.CopyN(io.Discard, r, 1); n > 0 || int64(binary.BigEndian.Uint64(end[4:])) != f.Size {
		return fmt.Errorf("%w: it has trailing data", ErrDamaged)
	} else if !errors.Is(err, io.EOF) {
		return decompressError(err)
	}
	copy(f.Sum[:], end[12:])
	return nil
}

// eofAsDamage converts an unexpected end of the file to ErrDamaged.
func eofAsDamage(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, decompress.ErrDamaged) {
		return fmt.Errorf("%w: its end is missing", ErrDamaged)
	}
	return decompressError(err)
}
