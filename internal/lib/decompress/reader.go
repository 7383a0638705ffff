// Package decompress reads files that may be compressed with gzip or zstd. For other compression, archive and
// encryption formats the error names the format, so that an intact file is not taken for a damaged one.
//
// Memory is bounded whatever the file's headers claim. The caller bounds the output, with Limit or by the free
// disk space.
//
// Use:
//
//	r, err := decompress.NewReader(file, path)
//	defer r.Close()
//	if r.Compressed() { … }
//	io.Copy(w, r)
package decompress

import (
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

// The errors of reading, beside ErrFormat and those of the file.
var (
	// ErrDamaged means that the compressed data is corrupt or truncated.
	ErrDamaged = errors.New("it cannot be unpacked to the end")
	// ErrTooLarge means that the output exceeds the limit.
	ErrTooLarge = errors.New("it unpacks to more than is allowed")
)

// maxWindow is the largest zstd window, which is kept in memory. It is the default limit of the zstd command.
const maxWindow = 128 << 20

// Reader reads the decompressed contents of a file.
type Reader struct {
	content *bufio.Reader
	outer   *format // the compression format; nil for a plain file
	close   func()
	left    int64 // see Limit
}

// NewReader returns a Reader of file. name is used only in errors. It returns ErrFormat for an unsupported or
// nested format.
func NewReader(file io.Reader, name string) (*Reader, error) {
	r := &Reader{content: bufio.NewReaderSize(file, 64<<10), close: func() {}, left: -1}
	f, err := r.peek()
	if err != nil || f == nil {
		return r, err
	}
	if f.unpackCommand != "" {
		return nil, formatError(name, nil, f)
	}
	if err := r.decompress(f); err != nil {
		return nil, wrap(err)
	}
	inner, err := r.peek()
	if err == nil && inner != nil {
		err = formatError(name, f, inner)
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// peek detects the format of the next bytes.
func (r *Reader) peek() (*format, error) {
	head, err := r.content.Peek(headBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		if r.outer != nil {
			err = wrap(err)
		}
		return nil, err
	}
	return detect(head), nil
}

// decompress inserts the decoder for f between the file and the reader.
func (r *Reader) decompress(f *format) error {
	r.outer = f
	if f.magic == gzipMagic {
		unpacked, err := gzip.NewReader(r.content)
		if err != nil {
			return err
		}
		r.content = bufio.NewReaderSize(unpacked, 64<<10)
		return nil
	}
	unpacked, err := zstd.NewReader(r.content, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxWindow))
	if err != nil {
		return err
	}
	r.content, r.close = bufio.NewReaderSize(unpacked, 64<<10), unpacked.Close
	return nil
}

// wrap turns an error of the decoder into ErrDamaged or ErrFormat.
func wrap(err error) error {
	if errors.Is(err, zstd.ErrWindowSizeExceeded) {
		return fmt.Errorf("it was packed by zstd with a window of more than %d MiB: %w, with \"zstd -d --long=31\", and use the result", maxWindow>>20, ErrFormat)
	}
	return fmt.Errorf("%w (%w)", ErrDamaged, err)
}

// Compressed reports whether the file is compressed.
func (r *Reader) Compressed() bool { return r.outer != nil }

// Limit makes Read fail with ErrTooLarge after n decompressed bytes. It does not apply to plain files.
func (r *Reader) Limit(n int64) { r.left = n }

// Read implements io.Reader. For a compressed file, r.left counts down the bytes that Limit allows, and is negative
// without a limit. The errors are ErrDamaged, ErrTooLarge, ErrFormat and those of the file.
func (r *Reader) Read(b []byte) (int, error) {
	n, err := r.content.Read(b)
	if r.outer == nil {
		return n, err
	}
	if r.left >= 0 {
		if r.left -= int64(n); r.left < 0 {
			r.left = 0
			return 0, ErrTooLarge
		}
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = wrap(err)
	}
	return n, err
}

// Close frees the decoder. It does not close the file.
func (r *Reader) Close() { r.close() }
