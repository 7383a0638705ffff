// Package decompress reads files that may be compressed with gzip or zstd.
//
// Memory is bounded whatever the file's headers claim. The caller bounds the output, with Limit or by the free
// disk space.
//
// Use:
//
//	r, err := decompress.NewReader(file)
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

// The errors of reading, beside those of the file.
var (
	// ErrDamaged means that the compressed data is corrupt or truncated.
	ErrDamaged = errors.New("it cannot be unpacked to the end")
	// ErrTooLarge means that the output exceeds the limit.
	ErrTooLarge = errors.New("it unpacks to more than is allowed")
)

// maxWindow is the largest zstd window, which is kept in memory. It is the default limit of the zstd command.
const maxWindow = 128 << 20

const bufferBytes = 64 << 10

// Reader reads the decompressed contents of a file.
type Reader struct {
	content    io.Reader
	compressed bool
	close      func()
	left       int64 // see Limit
}

// NewReader returns a Reader of file.
func NewReader(file io.Reader) (*Reader, error) {
	in := bufio.NewReaderSize(file, bufferBytes)
	head, err := in.Peek(headBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	r := &Reader{content: in, close: func() {}, left: -1}
	switch {
	case isGzip(head):
		unpacked, err := gzip.NewReader(in)
		if err != nil {
			return nil, wrap(err)
		}
		r.content, r.compressed = bufio.NewReaderSize(unpacked, bufferBytes), true
	case isZstd(head):
		unpacked, err := zstd.NewReader(in,
			zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, wrap(err)
		}
		r.content, r.compressed, r.close = bufio.NewReaderSize(unpacked, bufferBytes), true, unpacked.Close
	}
	return r, nil
}

// wrap turns an error of the decoder into ErrDamaged, unless the file may be intact.
func wrap(err error) error {
	if errors.Is(err, zstd.ErrWindowSizeExceeded) {
		return fmt.Errorf("it was packed by zstd with a window of more than %d MiB: unpack it first, with \"zstd -d --long=31\"", maxWindow>>20)
	}
	return fmt.Errorf("%w (%w)", ErrDamaged, err)
}

// Compressed reports whether the file is compressed.
func (r *Reader) Compressed() bool { return r.compressed }

// Limit makes Read fail with ErrTooLarge after n decompressed bytes. It does not apply to plain files.
func (r *Reader) Limit(n int64) { r.left = n }

// Read implements io.Reader. For a compressed file, r.left counts down the bytes that Limit allows, and is negative
// without a limit. The errors are ErrDamaged, ErrTooLarge and those of the file.
func (r *Reader) Read(b []byte) (int, error) {
	n, err := r.content.Read(b)
	if !r.compressed {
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
