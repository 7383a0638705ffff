package grpcserver

import (
	"cmp"
	"context"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// An ordinary handler is one registered as with grpc-go. A direct handler serves a unary call without blocking, and may
// decline it. Credit is HTTP/2 flow-control credit. A Lazy is a response that is encoded while it is sent.

// run passes a call to its ordinary handler, on another goroutine.
func (s *Server) run(c *Call) {
	s.handlers.Add(1)
	s.workers.run(c)
}

// serve runs the handler of a call on a worker goroutine: the one registered as with grpc-go, or, if the method has
// only a DirectHandler, that one.
func (c *Call) serve() {
	defer c.conn.server.handlers.Done()
	m := c.headers.method
	switch {
	case m.stream != nil:
		c.end(m.stream(m.impl, (*serverStream)(c)))
	case m.unary != nil:
		c.Return(m.unary(m.impl, c.Context(), c.decode, nil))
	default:
		var err error
		if c.request, err = c.decompress(c.request, c.compressed); c.failure != nil {
			err = c.failure
		}
		if err != nil || !m.direct(c) {
			c.end(status.Error(codes.Unimplemented, "this call has no handler"))
		}
	}
}

// decode decodes the request of a unary call into v.
func (c *Call) decode(v any) error {
	if c.failure != nil {
		return c.failure
	}
	return c.unmarshal(message{data: c.request, compressed: c.compressed}, v)
}

// unmarshal decompresses m, decodes it into v, and reports it to the stats handlers.
func (c *Call) unmarshal(m message, v any) error {
	data, err := c.decompress(m.data, m.compressed)
	if err != nil {
		return err
	}
	if err := c.conn.server.o.Codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, v); err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	c.conn.server.observers.received(c, v, len(data), len(m.data))
	return nil
}

// send encodes a message and queues it. If wait is true, send blocks while the queue of the call is full.
func (c *Call) send(v any, wait bool) error {
	if l, ok := v.(Lazy); ok {
		if length, body := l.Lazy(); body != nil {
			return c.sendLazily(v, length, body)
		}
	}
	data, err := c.conn.server.o.Codec.Marshal(v)
	if err != nil {
		return status.Errorf(codes.Internal, "grpc: error while marshaling: %v", err)
	}
	length := data.Len()
	var compressedFlag byte
	if compressor := c.headers.compressor; compressor != nil && data.Len() > 0 {
		if data, err = compress(compressor, data); err != nil {
			return status.Errorf(codes.Internal, "grpc: error while compressing: %v", err)
		}
		compressedFlag = 1
	}
	conn := c.conn
	conn.mu.Lock()
	for wait && !c.closed && c.out.bytes >= maxQueuedBytes && c.lifetime.state.Load() == alive {
		if c.armDeadline() {
			c.stream.changed.Wait()
		}
	}
	if c.closed || c.lifetime.state.Load() != alive {
		conn.mu.Unlock()
		data.Free()
		return c.contextStatus()
	}
	firstMessage, header, wireLength := !c.out.began, c.out.header, data.Len()
	conn.queueMessage(c, data, compressedFlag)
	conn.signal()
	conn.mu.Unlock()
	if c.observed != nil {
		if firstMessage {
			conn.server.observers.headers(c, header)
		}
		conn.server.observers.sent(c, v, length, wireLength)
	}
	return nil
}

// armDeadline starts the timer that wakes waiting goroutines at the call's deadline. It reports
// whether the call is still alive.
func (c *Call) armDeadline() bool {
	c.lifetime.mu.Lock()
	defer c.lifetime.mu.Unlock()
	c.watchDeadline()
	return c.lifetime.state.Load() == alive
}

// Errors for a client that sends no request, or several, to a method that takes exactly one.
var (
	errNoRequest    = status.Error(codes.Internal, "cardinality violation: received no request message from non-client-streaming RPC")
	errManyRequests = status.Error(codes.Internal, "cardinality violation: received multiple request messages for non-client-streaming RPC")
)

// transportStream is a Call as a grpc.ServerTransportStream, for functions such as grpc.SetHeader.
type transportStream Call

// Method returns the path of the call.
func (t *transportStream) Method() string { return t.headers.path }

// SetHeader adds metadata to the headers of the answer.
func (t *transportStream) SetHeader(md metadata.MD) error {
	t.conn.mu.Lock()
	defer t.conn.mu.Unlock()
	if t.out.began || t.closed {
		return status.Error(codes.Internal, "transport: the stream is done or WriteHeader was already called")
	}
	t.out.header = metadata.Join(t.out.header, md)
	return nil
}

// SendHeader sends the headers of the answer.
func (t *transportStream) SendHeader(md metadata.MD) error {
	if err := t.SetHeader(md); err != nil {
		return err
	}
	t.conn.mu.Lock()
	defer t.conn.mu.Unlock()
	if !t.closed {
		t.conn.appendHeaders(t.conn.output(), (*Call)(t))
		t.conn.signal()
	}
	return nil
}

// SetTrailer adds metadata to the trailers of the answer.
func (t *transportStream) SetTrailer(md metadata.MD) error {
	t.conn.mu.Lock()
	defer t.conn.mu.Unlock()
	t.out.trailer = metadata.Join(t.out.trailer, md)
	return nil
}

// serverStream is a Call as a grpc.ServerStream.
type serverStream Call

// Context returns the context of the call.
func (s *serverStream) Context() context.Context { return (*Call)(s).Context() }

// SetHeader adds metadata to the headers of the answer.
func (s *serverStream) SetHeader(md metadata.MD) error { return (*transportStream)(s).SetHeader(md) }

// SendHeader sends the headers of the answer.
func (s *serverStream) SendHeader(md metadata.MD) error { return (*transportStream)(s).SendHeader(md) }

// SetTrailer adds metadata to the trailers of the answer.
func (s *serverStream) SetTrailer(md metadata.MD) { _ = (*transportStream)(s).SetTrailer(md) }

// SendMsg sends a message. It blocks only while the client reads too slowly.
func (s *serverStream) SendMsg(m any) error { return (*Call)(s).send(m, true) }

// RecvMsg waits for the next message. It returns io.EOF when the client has ended its side of the stream. If the method
// takes a single request, it also waits for that end, and fails if there is no message or a second one.
func (s *serverStream) RecvMsg(m any) error {
	c := (*Call)(s)
	next, err := c.next()
	first := !c.stream.received
	if !c.headers.method.clientStreams && first && err == io.EOF {
		return errNoRequest
	}
	if err != nil {
		return err
	}
	c.stream.received = true
	if err := c.unmarshal(next, m); err != nil || c.headers.method.clientStreams {
		return err
	}
	if _, err := c.next(); err != io.EOF {
		return cmp.Or(err, errManyRequests)
	}
	return nil
}

// next waits for the next message of a stream, and returns its flow-control credit to the client. If a large message
// waits for extra credit, it may get that once the earlier ones are taken.
func (c *Call) next() (message, error) {
	conn, s := c.conn, c.stream
	conn.mu.Lock()
	defer conn.mu.Unlock()
	for len(s.inbox) == 0 && s.end == nil && !c.closed && c.lifetime.state.Load() == alive {
		if c.armDeadline() {
			s.changed.Wait()
		}
	}
	switch {
	case c.closed || c.lifetime.state.Load() != alive:
		return message{}, c.contextStatus()
	case len(s.inbox) == 0:
		return message{}, s.end
	}
	next := s.inbox[0]
	s.inbox[0] = message{}
	if len(s.inbox) > 1 {
		s.inbox = s.inbox[1:]
	} else {
		s.inbox = s.inbox[:0]
	}
	conn.buffered.Add(-int64(len(next.data)))
	conn.take(c, next.credit)
	if c.creditWanted > 0 && len(s.inbox) == 0 {
		conn.queueForCredit(c)
	}
	return next, nil
}
