package hardware

import (
	"bytes"
	"encoding/binary"
	"time"

	"golang.org/x/sys/unix"
)

// The device is a FUSE file system that consists of a single file. The numbers and layouts are those of linux/fuse.h.
const (
	opForget      = 2
	opGetattr     = 3
	opOpen        = 14
	opRead        = 15
	opWrite       = 16
	opStatfs      = 17
	opRelease     = 18
	opFsync       = 20
	opInit        = 26
	opInterrupt   = 36
	opBatchForget = 42

	inHeaderBytes  = 40
	outHeaderBytes = 16
	writeInBytes   = 40

	requestBytes = 256 << 10 // a longer request is split, and counts as several, as on a cloud volume
	blockBytes   = 4096
)

var le = binary.LittleEndian

type response struct {
	id    uint64
	errno unix.Errno
	body  []byte
	due   time.Time
}

func (r response) send() {
	head := words(outHeaderBytes, uint32(outHeaderBytes+len(r.body)), -uint32(r.errno))
	le.PutUint64(head[8:], r.id)
	_, _ = unix.Writev(fuseFD, [][]byte{head, r.body}) // it fails if the kernel has given up the request
}

// words returns size bytes that begin with the values.
func words(size int, values ...uint32) []byte {
	b := make([]byte, size)
	for i, v := range values {
		le.PutUint32(b[4*i:], v)
	}
	return b
}

// answer executes a request, and reports whether the kernel wants a response.
func (d *device) answer(request []byte) (r response, wanted bool) {
	r.id = le.Uint64(request[8:])
	in := request[inHeaderBytes:]
	switch le.Uint32(request[4:]) {
	case opInit:
		const major, minor, inFlight = 7, 31, 1024
		const asyncRead, bigWrites, asyncDirect, maxPages = 1, 1 << 5, 1 << 15, 1 << 22
		const flags = asyncRead | bigWrites | asyncDirect | maxPages
		r.body = words(64, major, minor, 0, flags, inFlight|inFlight<<16, requestBytes, 1, requestBytes/blockBytes)
	case opGetattr:
		const validSeconds, inode, sizeAt, modeAt, links = 1 << 30, 1, 24, 76, 1
		r.body = words(104, validSeconds, 0, 0, 0, inode)
		le.PutUint64(r.body[sizeAt:], deviceBytes)
		copy(r.body[modeAt:], words(8, unix.S_IFREG|0o600, links))
	case opOpen:
		const directIO, parallelWrites = 1, 1 << 6
		r.body = words(16, 0, 0, directIO|parallelWrites)
	case opStatfs:
		r.body = words(80)
	case opRead:
		offset, size := extent(in)
		r.body, r.due = d.data[offset:offset+size], d.queue.read(time.Now(), offset, size)
	case opWrite:
		offset, size := extent(in)
		r.body, r.due = words(8, uint32(size)), d.queue.write(time.Now(), offset, size)
		d.queue.countZeros(in[writeInBytes:])
		if part := d.data[offset : offset+size]; !bytes.Equal(part, in[writeInBytes:]) { // so zeros take no memory
			copy(part, in[writeInBytes:])
		}
	case opFsync:
		r.due = d.queue.flush(time.Now())
	case opRelease:
	case opForget, opBatchForget, opInterrupt:
		return r, false
	default:
		r.errno = unix.ENOSYS
	}
	return r, true
}

// extent returns the part of the file that a read or a write names.
func extent(in []byte) (offset, size int64) {
	return int64(le.Uint64(in[8:])), int64(le.Uint32(in[16:]))
}
