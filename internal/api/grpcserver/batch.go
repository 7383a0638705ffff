package grpcserver

import (
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc/mem"

	"holdfast/internal/lib/tlsjoin"
)

// batch is the data of one write: encoded frames, and between them large pieces of data that are not copied.
type batch struct {
	before       []byte // the unwritten rest of another batch, which goes first
	bytes        []byte
	insets       []inset
	size         int         // total size of the insets
	pingAckFirst bool        // the batch begins with the answer to a client's bandwidth ping, which may wait for other data
	pieces       net.Buffers // reused argument for writev
	shared       sharedFrame
}

// sharedFrame is a DATA frame to which further messages of the same call can be added. A frame for
// each small message would cost the client more than the message itself.
type sharedFrame struct {
	stream   uint32
	from, to int // position in the bytes of the batch; it is the last frame there
}

// inset is data to be written before bytes[at:].
type inset struct {
	at   int
	part part
}

// part is a piece of data and its owner, which is notified when the data has been written or dropped.
type part struct {
	data  []byte
	owner mem.Buffer // nil if the data needs no release
}

func (p part) free() {
	if p.owner != nil {
		p.owner.Free()
	}
}

var batches = sync.Pool{New: func() any { return new(batch) }}

// maxPooledBatchBytes is the largest capacity with which a batch goes back to the pool.
const maxPooledBatchBytes = 128 << 10

// maxStreamBatchBytes is the size up to which stream handlers fill a batch. One more small message
// with its frame fits into maxPooledBatchBytes.
const maxStreamBatchBytes = maxPooledBatchBytes - 2*smallMessage

// inset adds data without copying it. The batch takes over the reference to p's owner.
func (b *batch) inset(p part) {
	b.insets = append(b.insets, inset{len(b.bytes), p})
	b.size += len(p.data)
}

// initialBatchBytes is the first capacity of a batch. It grows fourfold each time, up to maxPooledBatchBytes.
const initialBatchBytes = 512

// reserve makes room for n more bytes. The growth of append would produce as much garbage as the
// batch has bytes, and often end slightly above maxPooledBatchBytes.
func (b *batch) reserve(n int) {
	size := cap(b.bytes)
	if len(b.bytes)+n <= size {
		return
	}
	for size = max(size, initialBatchBytes/4); size < len(b.bytes)+n; size *= 4 {
	}
	if size > maxPooledBatchBytes {
		size = max(maxPooledBatchBytes, len(b.bytes)+n)
	}
	b.bytes = append(make([]byte, 0, size), b.bytes...)
}

// beginMessage appends the prefix of a message. If the last frame belongs to the same stream and has room, the message
// becomes part of it, and otherwise it begins a new frame. The caller appends the message and then calls endMessage.
func (b *batch) beginMessage(stream uint32, length, frameSize int) {
	s := &b.shared
	if n := s.to - s.from - frameHeaderBytes + prefixBytes + length; s.stream == stream && s.to == len(b.bytes) && n <= frameSize {
		// Update the frame's length, the first three bytes of its header.
		h := b.bytes[s.from:]
		h[0], h[1], h[2] = byte(n>>16), byte(n>>8), byte(n)
		b.bytes = appendPrefix(b.bytes, 0, length)
		return
	}
	*s = sharedFrame{stream: stream, from: len(b.bytes)}
	b.bytes = appendMessageHeader(b.bytes, stream, length)
}

// endMessage records where the frame ends, so that the next message of the stream can join it.
func (b *batch) endMessage() { b.shared.to = len(b.bytes) }

// joinBuffers has buffers for batches that are written in one piece, as with TLS. Otherwise every large
// event would make garbage for each of its watchers.
var joinBuffers = sync.Pool{New: func() any { return new([]byte) }}

// write writes the encoded frames of the batch to conn, with the large uncopied pieces (insets) between them. If
// vectored is true it uses writev; otherwise, as with TLS, it first joins them in one buffer.
func (b *batch) write(conn net.Conn, vectored bool) error {
	if len(b.before) > 0 {
		if _, err := conn.Write(b.before); err != nil {
			return err
		}
	}
	if len(b.insets) == 0 {
		if len(b.bytes) == 0 {
			return nil
		}
		_, err := tlsjoin.Write(conn, b.bytes)
		return err
	}
	if !vectored {
		whole := joinBuffers.Get().(*[]byte)
		defer joinBuffers.Put(whole)
		*whole = slices.Grow((*whole)[:0], len(b.bytes)+b.size)
		b.each(func(data []byte) { *whole = append(*whole, data...) })
		_, err := tlsjoin.Write(conn, *whole)
		return err
	}
	b.pieces = slices.Grow(b.pieces[:0], 2*len(b.insets)+1)
	b.each(func(data []byte) { b.pieces = append(b.pieces, data) })
	left := b.pieces
	_, err := left.WriteTo(conn)
	return err
}

// each calls do for the data of the batch in wire order: runs of its own bytes, and between them the large pieces that
// were not copied (insets).
func (b *batch) each(do func([]byte)) {
	from := 0
	for _, in := range b.insets {
		if from < in.at {
			do(b.bytes[from:in.at])
			from = in.at
		}
		do(in.part.data)
	}
	if from < len(b.bytes) {
		do(b.bytes[from:])
	}
}

// free releases the data of the batch and returns it to the pool.
func (b *batch) free() {
	for _, in := range b.insets {
		in.part.free()
	}
	clear(b.insets)
	clear(b.pieces[:cap(b.pieces)])
	b.before, b.bytes, b.insets, b.size, b.pingAckFirst = nil, b.bytes[:0], b.insets[:0], 0, false
	b.shared = sharedFrame{}
	if cap(b.bytes) <= maxPooledBatchBytes {
		batches.Put(b)
	}
}
