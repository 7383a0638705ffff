package grpcserver

import (
	"io"
	"slices"

	"google.golang.org/grpc/mem"
)

// StreamOpener returns a stream handler for a streaming call, or nil to leave the call to the method's ordinary
// handler. It runs on the goroutine that reads the connection, which it must not block. If it returns a stream handler,
// Finish must be called exactly once, even if the call has been cancelled; the call's context tells when that happens.
type StreamOpener func(c *Call) StreamHandler

// StreamHandler serves a streaming call without a goroutine of its own. The connection's reader passes it requests, and
// the connection's writer asks it for messages. So one system call sends the messages of many calls, an idle call costs
// one object, and messages for a slow client stay with the stream handler.
type StreamHandler interface {
	// Receive gets a request, which then belongs to the stream handler. It runs on the goroutine that
	// reads the connection, which it must not block. The client can send little more than a window
	// of data until GrantCredit is called.
	Receive(request []byte)
	// End is called on the same goroutine when no request follows. why is io.EOF if the client has
	// ended its side, and otherwise the error.
	End(why error)
	// Flush sends pending messages with Send, up to some hundred kilobytes, and calls Ready again if there are more.
	// The goroutine that writes to the connection calls it when there is room: once for one or several calls of Ready,
	// and never concurrently. All earlier messages have left the call's queue by then.
	Flush()
}

// HandleStream registers a for the streaming method /service/name. a is asked before the method's
// ordinary handler. HandleStream must not be called after Serve.
func (s *Server) HandleStream(path string, a StreamOpener) { s.method(path).openStream = a }

// openStreamHandler asks for a stream handler and reports whether the call has one. Calls with
// compression or statistics always go to the ordinary handler.
func (c *connection) openStreamHandler(call *Call) bool {
	open := call.headers.method.openStream
	if open == nil || call.headers.compressor != nil || len(c.server.observers) > 0 {
		return false
	}
	handler := open(call)
	if handler == nil {
		return false
	}
	call.stream.handler = handler
	if call.in.ended {
		handler.End(io.EOF)
	}
	return true
}

// receive decompresses a request and passes it to the stream handler.
func (c *connection) receive(call *Call, a StreamHandler, m message) {
	data, err := call.decompress(m.data, m.compressed)
	if err != nil {
		c.fail(call, err)
		return
	}
	a.Receive(data)
}

// GrantCredit returns flow-control credit for the requests received since the last time. A stream
// handler calls it when it has room for more requests.
func (c *Call) GrantCredit() {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.conn.take(c, 0)
}

// Ready asks for a call of Flush.
func (c *Call) Ready() {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	if !c.closed && !c.stream.ready {
		c.stream.ready = true
		if c.out.bytes == 0 { // otherwise fill adds the call to the flush queue when its queue is empty
			c.conn.mu.flushQueue.push(c)
			c.conn.signal()
		}
	}
}

// Send sends a message that consists of head and parts. It copies head; parts must not change
// afterwards. Only Flush may call it.
func (c *Call) Send(head []byte, parts ...[]byte) {
	length := len(head)
	for _, p := range parts {
		length += len(p)
	}
	conn := c.conn
	conn.mu.Lock()
	defer conn.mu.Unlock()
	if c.closed {
		return
	}
	if length <= smallMessage {
		if b := conn.reserveFrame(c, length, maxStreamBatchBytes); b != nil {
			conn.appendHeaders(b, c)
			b.beginMessage(c.id, length, conn.mu.frameSize)
			b.bytes = append(b.bytes, head...)
			for _, p := range parts {
				b.bytes = append(b.bytes, p...)
			}
			b.endMessage()
			return
		}
	}
	c.out.parts = slices.Grow(c.out.parts, 1+len(parts))
	conn.queuePart(c, part{data: append(appendPrefix(make([]byte, 0, prefixBytes+len(head)), 0, length), head...)})
	for _, p := range parts {
		conn.queuePart(c, part{p, sharedOwner})
	}
}

// SendPart sends the next bytes of a message, and left more follow. data must not change afterwards. Only Flush may call
// it, and must send nothing else until left is 0. If the call finishes before that, its stream is reset.
func (c *Call) SendPart(data []byte, left int) {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	if c.closed || c.out.finalStatus != nil {
		return
	}
	if !c.out.partial {
		c.conn.queuePart(c, part{data: appendPrefix(nil, 0, len(data)+left)})
	}
	c.out.partial = left > 0
	c.conn.queuePart(c, part{data, sharedOwner})
}

// sharedOwner is the owner of data that does not count against maxCopiedBytes: many calls may send
// the same data, and the stream handler limits what it sends. Freeing it has no effect.
var sharedOwner mem.Buffer = mem.SliceBuffer(nil)

// Finish ends the call with the status of err after all messages have been sent.
func (c *Call) Finish(err error) { c.end(err) }

// flushQueue is a queue of calls whose stream handlers have messages to send, oldest first.
type flushQueue struct {
	calls []*Call
	head  int
}

func (s *flushQueue) any() bool { return s.head < len(s.calls) }

func (s *flushQueue) push(c *Call) {
	if len(s.calls) == cap(s.calls) {
		s.calls, s.head = growCalls(s.calls[s.head:]), 0
	}
	s.calls = append(s.calls, c)
}

func (s *flushQueue) pop() *Call {
	c := s.calls[s.head]
	s.calls[s.head] = nil
	if s.head++; s.head == len(s.calls) {
		s.calls, s.head = s.calls[:0], 0
	}
	return c
}

// flushStreams calls Flush for the waiting stream handlers until the pending batch is large enough.
// The caller holds mu, which it releases during each call.
func (c *connection) flushStreams() {
	for c.mu.flushQueue.any() && c.mu.window > 0 && !c.mu.ended {
		if b := c.mu.pending; b != nil && len(b.bytes)+b.size >= smallBatchBytes {
			return
		}
		call := c.mu.flushQueue.pop()
		if call.out.bytes > 0 || !call.stream.ready {
			continue // fill queues it again when its queue is empty, or Flush has run already
		}
		call.stream.ready = false
		if call.closed || call.out.finalStatus != nil {
			continue
		}
		c.mu.Unlock()
		call.stream.handler.Flush()
		c.mu.Lock()
	}
}
