package grpcserver

import (
	"encoding/binary"
	"net"
	"runtime"
	"slices"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"holdfast/internal/lib/wakeup"
)

// The pending batch is the data of the connection's next write. What does not fit into it or into the flow-control
// windows waits in the queue of its call, in parts. Parts without an owner count as copied; with more than
// maxCopiedBytes of them the connection is congested, and new calls are parked.

// Limits for the size of one write. It must be large enough to be worth a system call, and small
// enough that a small answer does not wait long behind a large one.
const (
	smallBatchBytes = 64 << 10  // for small answers; further ones go through the queues of their calls
	batchBytes      = 256 << 10 // including data from the queues
	yieldBelowBytes = 4 << 10   // with less data, the writer yields once before it writes
)

// smallPart is the size up to which a part of a message is copied into the batch, and smallMessage that
// of a whole message. For small data, a copy is cheaper than separate pieces.
const (
	smallPart    = 1 << 10
	smallMessage = 4 << 10
)

// prefixBytes is the length of the prefix of a gRPC message: a flag and the length.
const prefixBytes = 5

func appendPrefix(b []byte, flag byte, length int) []byte {
	return binary.BigEndian.AppendUint32(append(b, flag), uint32(length))
}

// output returns the pending batch. The caller holds mu, and must wake the writer after appending.
func (c *connection) output() *batch {
	if c.mu.pending == nil {
		c.mu.pending = batches.Get().(*batch)
	}
	return c.mu.pending
}

// signal wakes the writer. While the reader handles frames this is not necessary, because it has
// the data written when it is done. The caller holds mu.
func (c *connection) signal() {
	if !c.readerActive.Load() {
		c.wake.Signal()
	}
}

// reserveFrame returns the connection's next write (the pending batch) if a message of length bytes can go into it as a
// single DATA frame, and charges the message to the flow-control windows. It returns nil if the windows are too small,
// the call has queued data, or the batch has more than maxBatchBytes. The caller holds mu.
func (c *connection) reserveFrame(call *Call, length, maxBatchBytes int) *batch {
	n := int64(prefixBytes + length)
	b := c.output()
	if n > call.out.window || n > c.mu.window || n > int64(c.mu.frameSize) || call.out.bytes > 0 || len(b.bytes) > maxBatchBytes {
		return nil
	}
	b.reserve(frameHeaderBytes + int(n))
	call.out.window -= n
	c.mu.window -= n
	c.mu.headers.sentSincePing = true
	return b
}

// appendMessageHeader appends the header of a frame with a single message, and the prefix of the message.
func appendMessageHeader(b []byte, stream uint32, length int) []byte {
	b = appendFrameHeader(b, prefixBytes+length, http2.FrameData, 0, stream)
	return appendPrefix(b, 0, length)
}

// queueMessage sends a gRPC message and takes over its buffers. A small one is copied into the connection's next write
// if flow control allows. Any other goes into the call's queue, where only its small leading pieces are copied. flag is
// 1 for a compressed message. The caller holds mu.
func (c *connection) queueMessage(call *Call, data mem.BufferSlice, flag byte) {
	length := data.Len()
	if length <= smallMessage {
		if b := c.reserveFrame(call, length, smallBatchBytes); b != nil {
			c.appendHeaders(b, call)
			b.bytes = appendFrameHeader(b.bytes, prefixBytes+length, http2.FrameData, 0, call.id)
			b.bytes = appendPrefix(b.bytes, flag, length)
			for _, piece := range data {
				b.bytes = append(b.bytes, piece.ReadOnlyData()...)
			}
			data.Free()
			return
		}
	}
	size := prefixBytes // with the small pieces at the beginning
	for _, piece := range data {
		if size+piece.Len() > prefixBytes+smallPart {
			break
		}
		size += piece.Len()
	}
	small := appendPrefix(make([]byte, 0, size), flag, length)
	for _, piece := range data {
		p := part{piece.ReadOnlyData(), piece}
		if len(small)+len(p.data) <= cap(small) {
			small = append(small, p.data...)
			piece.Free()
			continue
		}
		if len(small) > 0 {
			c.queuePart(call, part{data: small})
			small = nil
		}
		if _, unowned := piece.(mem.SliceBuffer); unowned {
			p.owner = nil
		}
		c.queuePart(call, p)
	}
	if len(small) > 0 {
		c.queuePart(call, part{data: small})
	}
}

// queuePart adds data to the send queue of a call, after its headers. Data without an owner counts as copied for this
// client; too much of it marks the connection as congested, so that new calls wait. The caller holds mu.
func (c *connection) queuePart(call *Call, p part) {
	c.appendHeaders(c.output(), call)
	if len(p.data) == 0 {
		p.free()
		return
	}
	call.out.parts = append(call.out.parts, p)
	call.out.bytes += len(p.data)
	if p.owner == nil {
		if c.mu.copied += len(p.data); c.mu.copied > maxCopiedBytes {
			c.congested.Store(true)
		}
	}
	c.queue(call)
}

// queue adds a call to mu.sendQueue if it has data and its window allows some. The caller holds mu.
func (c *connection) queue(call *Call) {
	if !call.out.queued && call.out.bytes > 0 && call.out.window > 0 {
		call.out.queued = true
		c.mu.sendQueue = append(growCalls(c.mu.sendQueue), call)
	}
}

// growCalls returns a list of calls with room for another one. Instead of growing, it first drops
// closed calls. Otherwise a client could fill the list with calls that it cancels.
func growCalls(calls []*Call) []*Call {
	if len(calls) < cap(calls) {
		return calls
	}
	calls = slices.DeleteFunc(calls, func(c *Call) bool { return c.closed })
	return slices.Grow(calls, len(calls)+1)
}

// finish ends a call with the status last, after its queued data. The caller holds mu.
func (c *connection) finish(call *Call, last *status.Status) {
	if call.out.partial { // trailers cannot follow half a message
		c.resetCall(call, resetCode(call, last))
		return
	}
	if call.out.bytes > 0 {
		call.out.finalStatus = last
		call.lifetime.end(cancelled)
		if call.stream != nil {
			call.stream.changed.Broadcast() // wakes other goroutines that send on the stream
		}
		return
	}
	b := c.output()
	c.appendTrailers(b, call, last)
	if !call.clientEnded.Load() {
		b.bytes = appendReset(b.bytes, call.id, http2.ErrCodeNo) // the rest of the request is not needed
	}
	c.closeCall(call)
}

// fill moves data from the queues into the pending batch. Each call in mu.sendQueue gets one frame
// in turn, as far as the windows and the size of the batch allow. The caller holds mu.
func (c *connection) fill() {
	for len(c.mu.sendQueue) > 0 && c.mu.window > 0 {
		b := c.output()
		if len(b.bytes)+b.size >= batchBytes {
			return
		}
		call := c.mu.sendQueue[0]
		c.mu.sendQueue[0] = nil
		if c.mu.sendQueue = c.mu.sendQueue[1:]; len(c.mu.sendQueue) == 0 {
			c.mu.sendQueue = nil
		}
		call.out.queued = false
		if call.closed {
			continue
		}
		n := int(min(int64(call.out.bytes), int64(c.mu.frameSize), call.out.window, c.mu.window))
		if n <= 0 {
			continue // a new SETTINGS frame has reduced its window
		}
		b.bytes = appendFrameHeader(b.bytes, n, http2.FrameData, 0, call.id)
		call.out.window -= int64(n)
		c.mu.window -= int64(n)
		c.mu.headers.sentSincePing = true
		c.move(call, b, n)
		c.queue(call)
		if call.out.drained != nil && call.out.bytes < maxQueuedBytes {
			wakeup.Signal(call.out.drained)
		}
		switch s := call.stream; {
		case call.out.bytes == 0 && call.out.finalStatus != nil:
			c.finish(call, call.out.finalStatus)
		case s != nil && s.ready && call.out.bytes == 0: // its StreamHandler has more to send
			c.mu.flushQueue.push(call)
		case s != nil && call.out.bytes < maxQueuedBytes:
			s.changed.Broadcast()
		}
	}
}

// move moves n bytes from the send queue of a call to a batch, splitting the last part if necessary. Small parts are
// copied; large ones are only referred to. The caller holds mu.
func (c *connection) move(call *Call, b *batch, n int) {
	o := &call.out
	o.bytes -= n
	for n > 0 {
		p := o.parts[0]
		whole := len(p.data) <= n
		if !whole {
			o.parts[0].data = p.data[n:]
			p.data = p.data[:n]
			if p.owner != nil {
				p.owner.Ref()
			}
		} else {
			o.parts[0] = part{}
			if o.parts = o.parts[1:]; len(o.parts) == 0 {
				o.parts = nil
			}
		}
		n -= len(p.data)
		if p.owner == nil {
			c.mu.copied -= len(p.data)
		}
		if len(p.data) <= smallPart {
			b.bytes = append(b.bytes, p.data...)
			p.free()
		} else {
			b.inset(p)
		}
	}
}

// write is the writer goroutine: it writes pending batches until the connection has ended. After a failed write it
// closes the socket, and waits for the end so that it can free the last batch.
func (c *connection) write() {
	defer close(c.written)
	conn, vectored := rawConn(c.conn)
	for {
		b := c.nextBatch()
		if b == nil {
			return
		}
		err := b.write(conn, vectored)
		b.free()
		if err != nil {
			_ = c.conn.Close() // so that the reader ends too
			c.mu.Lock()
			for !c.mu.ended {
				c.wake.Wait()
			}
			if c.mu.pending != nil {
				c.mu.pending.free()
				c.mu.pending = nil
			}
			c.mu.Unlock()
			return
		}
	}
}

// gather fills the pending batch from the stream handlers that have messages, and from the queues. The caller holds mu.
func (c *connection) gather() {
	c.flushStreams()
	c.fill()
}

// nextBatch waits for data and returns the next batch. It returns nil when the connection has ended.
func (c *connection) nextBatch() *batch {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.idle = true
	for c.gather(); c.mu.writing || c.mu.pending == nil && c.mu.unwritten == nil && !c.mu.ended; c.gather() {
		c.wake.Wait()
		if c.mu.flushQueue.any() || c.mu.pending != nil && len(c.mu.pending.bytes) < yieldBelowBytes && !c.mu.ended {
			// Yield once, so that more answers share this write.
			c.mu.Unlock()
			runtime.Gosched()
			c.mu.Lock()
		}
	}
	c.mu.idle = false
	b := c.mu.pending
	c.mu.pending = nil
	if c.mu.unwritten != nil {
		if b == nil {
			b = batches.Get().(*batch)
		}
		b.before, c.mu.unwritten = c.mu.unwritten, nil
	}
	c.resumeParked()
	return b
}

// resumeParked dispatches the parked calls when few enough copied answers wait for the client. The caller holds mu.
func (c *connection) resumeParked() {
	if c.congested.Load() && c.mu.copied < maxCopiedBytes/2 {
		c.congested.Store(false)
		for _, call := range c.mu.parked {
			c.buffered.Add(-int64(len(call.request)))
			c.server.run(call)
		}
		c.mu.parked = nil
	}
}

// park keeps a call from its handler while the client does not read earlier answers (congested), and reports whether it
// does. If there is no room for the call's request, it returns false and the call fails instead.
func (c *connection) park(call *Call) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.congested.Load() {
		return false
	}
	if n := len(call.request); n > 0 {
		if err := c.buffered.check(n, n); err != nil {
			call.request, call.failure = nil, err
			return false
		}
		c.buffered.Add(int64(n))
	}
	c.mu.parked = append(c.mu.parked, call)
	return true
}

// rawConn returns the underlying TCP or Unix connection, and whether there is one. Several pieces can
// be written to it in one system call.
func rawConn(conn net.Conn) (net.Conn, bool) {
	if wrapped, ok := conn.(interface{ Bare() net.Conn }); ok {
		conn = wrapped.Bare()
	}
	switch conn.(type) {
	case *net.TCPConn, *net.UnixConn:
		return conn, true
	}
	return conn, false
}
