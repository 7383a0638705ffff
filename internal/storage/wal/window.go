package wal

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/codec"
)

const (
	windowBytes = 1 << 20
	zeroStep    = 4 << 10 // granularity of leadingZeros
)

// window reads a file through a buffer, mostly forward. It never reads at or beyond limit.
type window struct {
	file  vfs.File
	limit int64
	buf   []byte // data from the offset at on
	at    int64
}

// bytes returns the n bytes at off, which must be below w.limit. If they are not buffered, it refills the buffer from
// off on. They are valid until the next call.
func (w *window) bytes(off int64, n int) ([]byte, error) {
	if off >= w.at && off+int64(n) <= w.at+int64(len(w.buf)) {
		return w.buf[off-w.at:][:n], nil
	}
	want := min(max(int64(n), windowBytes), w.limit-off)
	if int64(cap(w.buf)) < want {
		w.buf = make([]byte, want)
	}
	w.buf, w.at = w.buf[:want], off
	if err := readFull(w.file, w.buf, off); err != nil {
		w.buf = w.buf[:0]
		return nil, err
	}
	return w.buf[:n], nil
}

// leadingZeros returns how many zeros follow off in the buffer. The last call of bytes must have been for off.
func (w *window) leadingZeros(off int64) int64 {
	b := w.buf[off-w.at:]
	n := 0
	for n < len(b) && bytes.Equal(b[n:min(n+zeroStep, len(b))], zeros[:min(zeroStep, len(b)-n)]) {
		n += zeroStep
	}
	return int64(min(n, len(b)))
}

// sum returns the CRC-32C of the n bytes at off. It needs memory for one window only.
func (w *window) sum(off, n int64) (uint32, error) {
	var crc uint32
	for n > 0 {
		part := min(n, windowBytes)
		b, err := w.bytes(off, int(part))
		if err != nil {
			return 0, err
		}
		crc = crc32.Update(crc, codec.Castagnoli, b)
		off, n = off+part, n-part
	}
	return crc, nil
}

func readFull(f vfs.File, b []byte, off int64) error {
	if len(b) == 0 { // as for the seal of a segment that is full to its last byte
		return nil
	}
	n, err := f.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	if err == nil || err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("read %d bytes at offset %d: %w", len(b), off, err)
}
