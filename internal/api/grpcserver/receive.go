package grpcserver

import (
	"encoding/binary"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/internal/api/requestmem"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The reader is the goroutine that reads a connection. Credit is the number of bytes that HTTP/2 flow control lets the
// client send. A call has up to three handlers: a stream handler or a direct (unary) handler runs on the reader and may
// decline the call; the ordinary handler runs on another goroutine.

// incoming is the reader's state for the requests of a call. Only the reader uses it.
type incoming struct {
	ended      bool // the client has ended its side of the stream
	dispatched bool // the call was passed to a handler
	raw        bool // data that follows is not split into messages; for gRPC calls it is dropped

	credit int // flow-control credit of the client
	used   int // credit used since the end of the last message
	total  int // length of the data so far; counted only if the client sent a content-length

	prefix      [5]byte      // prefix of the current message: a flag for compression, and the length
	prefixed    int          // number of bytes in prefix
	message     []byte       // data of the current message
	held        atomic.Int64 // part of message that is counted in connection.buffered; closeCall subtracts it too
	timeout     *time.Timer  // runs while held counts a message that is not tiny
	needsCredit bool         // the current message needs credit beyond the window of the call
}

// length returns the length of the current message, or 0 until its prefix is complete.
func (i *incoming) length() int {
	if i.prefixed < len(i.prefix) {
		return 0
	}
	return int(binary.BigEndian.Uint32(i.prefix[1:]))
}

// message is a request in the inbox of a stream.
type message struct {
	data       []byte // in memory without spare capacity
	compressed bool
	credit     int // returned to the client when the handler takes the message
}

// handleHeaders strips padding and priority from a HEADERS frame. It keeps an incomplete block for CONTINUATION frames.
func (c *connection) handleHeaders(f *frame) error {
	payload, err := f.unpadded()
	if err != nil {
		return err
	}
	if f.flags.Has(http2.FlagHeadersPriority) {
		if len(payload) < 5 {
			return connectionErrorf(http2.ErrCodeFrameSize, "a HEADERS frame without its priority")
		}
		payload = payload[5:]
	}
	if f.stream%2 == 0 {
		return connectionErrorf(http2.ErrCodeProtocol, "a HEADERS frame of stream %d, which no client opens", f.stream)
	}
	end := f.flags.Has(http2.FlagHeadersEndStream)
	if !f.flags.Has(http2.FlagHeadersEndHeaders) {
		c.in.open = &headerBlock{stream: f.stream, end: end, bytes: slices.Clone(payload)}
		return nil
	}
	return c.handleHeaderBlock(f.stream, end, payload)
}

// handleContinuation adds to the open block of headers, within limits, and handles the block when it is complete.
func (c *connection) handleContinuation(f *frame) error {
	b := c.in.open
	if b == nil {
		return connectionErrorf(http2.ErrCodeProtocol, "a CONTINUATION frame without a beginning")
	}
	b.bytes = append(b.bytes, f.payload...)
	if b.continuations++; b.continuations > maxContinuations || len(b.bytes) > int(c.in.maxSize)+maxFrameBytes {
		return connectionErrorf(http2.ErrCodeEnhanceYourCalm, "a block of headers that does not end")
	}
	if !f.flags.Has(http2.FlagContinuationEndHeaders) {
		return nil
	}
	c.in.open = nil
	return c.handleHeaderBlock(b.stream, b.end, b.bytes)
}

// handleHeaderBlock handles a complete HPACK block: the headers of a new call, or the trailers of an open one. A new
// call is ignored after the final GOAWAY, and reset if it is malformed or the connection has too many.
func (c *connection) handleHeaderBlock(stream uint32, endStream bool, block []byte) error {
	in := &c.in
	if err := in.decode(block); err != nil {
		return err
	}
	if stream <= in.newest {
		return c.handleTrailers(stream, endStream)
	}
	in.newest = stream
	in.floods.calls++
	call := &Call{conn: c, id: stream, handling: true}
	call.in.credit, call.in.ended = in.window.size(), endStream
	call.clientEnded.Store(endStream)
	if in.size > in.maxSize {
		call.headers = &requestHeaders{length: -1, content: contentType, refusal: status.Newf(codes.ResourceExhausted, "the headers are larger than %d bytes", in.maxSize), httpStatus: 431}
	} else {
		call.headers = in.requestHeaders(c.server)
	}
	if m := call.headers.method; m != nil && m.stream != nil {
		call.stream = new(streaming)
		call.stream.changed.L = &c.mu
	}
	c.mu.Lock()
	if !c.mu.goingAway {
		c.mu.newest = stream
	}
	code := http2.ErrCodeNo
	switch {
	case c.mu.goingAway:
		c.mu.Unlock()
		return nil // the GOAWAY told the client that this call was not processed
	case c.mu.busy >= c.server.o.MaxStreams:
		code = http2.ErrCodeRefusedStream
	case call.headers.malformed != "":
		code = http2.ErrCodeProtocol
	}
	if code != http2.ErrCodeNo {
		c.mu.Unlock()
		c.reset(stream, code)
		return in.floods.countReset(0)
	}
	c.mu.busy++
	call.out.window = c.mu.initialWindow
	c.mu.calls[stream] = call
	c.mu.Unlock()
	in.latest = call
	return c.begin(call)
}

// begin starts a call when its headers are complete, with the deadline of its grpc-timeout; a unary call still waits
// for its request. Headers that are not valid gRPC have a refusal, with which the call ends, unless it is a plain HTTP
// request for the HTTP handler.
func (c *connection) begin(call *Call) error {
	if refusal := call.headers.refusal; refusal != nil {
		call.in.raw = true // its data is not split into gRPC messages
		if call.headers.httpStream != nil {
			c.beginHTTP(call)
		} else {
			call.refuse(refusal)
		}
		return nil
	}
	if c.in.hasTimeout {
		timeout, err := parseTimeout(c.in.timeout)
		switch {
		case err != nil:
			call.refuse(status.New(codes.Internal, err.Error()))
			return nil
		case timeout <= 0:
			call.refuse(status.New(codes.DeadlineExceeded, "context deadline exceeded"))
			return nil
		}
		call.lifetime.deadline = time.Now().Add(timeout)
	}
	if call.stream != nil {
		if call.in.ended {
			c.deliverEnd(call, io.EOF)
		}
		c.dispatch(call)
	} else if call.in.ended {
		c.complete(call)
	}
	return nil
}

// handleTrailers handles headers of a stream that was opened before. They can only end the request
// (RFC 9113, section 8.1). gRPC does not use their contents.
func (c *connection) handleTrailers(stream uint32, endStream bool) error {
	call := c.call(stream)
	isNewRequest := slices.ContainsFunc(c.in.fields, hpack.HeaderField.IsPseudo)
	switch {
	case call == nil && (isNewRequest || !endStream) && !c.in.wasReset(stream):
		return connectionErrorf(http2.ErrCodeStreamClosed, "headers of stream %d, which is closed", stream)
	case call == nil:
		return c.in.floods.countUseless("trailers of streams that are closed") // sent before the client knew
	case call.in.ended:
		c.reset(stream, http2.ErrCodeStreamClosed)
	case !endStream || isNewRequest:
		c.reset(stream, http2.ErrCodeProtocol)
	default:
		c.endRequest(call)
	}
	return nil
}

// handleData checks a DATA frame against flow control, and adds its data to the call's request.
func (c *connection) handleData(f *frame) error {
	in := &c.in
	if f.stream == 0 || f.stream > in.newest {
		return connectionErrorf(http2.ErrCodeProtocol, "a DATA frame of a stream that was never opened")
	}
	data, err := f.unpadded()
	if err != nil {
		return err
	}
	if in.credit -= len(f.payload); in.credit < 0 {
		return connectionErrorf(http2.ErrCodeFlowControl, "more data than the window of the connection allows")
	}
	if in.used += len(f.payload); in.used > connectionWindow/4 {
		c.returnCredit(0, in.used)
		in.credit, in.used = in.credit+in.used, 0
	}
	call := in.latest
	if call == nil || call.id != f.stream {
		call = c.call(f.stream)
	}
	if call == nil || call.in.ended {
		if in.wasReset(f.stream) {
			return in.floods.countUseless("DATA frames of streams that were reset")
		}
		c.reset(f.stream, http2.ErrCodeStreamClosed)
		return in.floods.countUseless("DATA frames of streams that are closed")
	}
	if !c.charge(call, len(f.payload)) {
		c.reset(f.stream, http2.ErrCodeFlowControl)
		return nil
	}
	// No handler takes the padding, so its flow-control credit is returned at once.
	if padding := len(f.payload) - len(data); padding > 0 {
		c.returnCredit(f.stream, padding)
		call.in.credit, call.in.used = call.in.credit+padding, call.in.used-padding
	}
	end := f.flags.Has(http2.FlagDataEndStream)
	if !call.in.checkLength(call.headers.length, len(data), end) {
		c.reset(f.stream, http2.ErrCodeProtocol)
		return nil
	}
	if call.in.raw { // no gRPC messages: the body of a plain HTTP request, or data of a failed call, which is dropped
		if call.headers.httpStream != nil && !c.bufferBody(call, data) {
			c.reset(f.stream, http2.ErrCodeEnhanceYourCalm)
			return nil
		}
		data = nil
	}
	for len(data) > 0 {
		if data = c.assemble(call, data); call.in.raw {
			break
		}
	}
	if end {
		c.endRequest(call)
		return nil
	}
	c.adaptWindow(call)
	if len(f.payload) == 0 {
		return in.floods.countUseless("empty DATA frames")
	}
	if call.hasRequest && !call.in.dispatched {
		c.countUnaryRequest(call)
	}
	c.requestCredit(call)
	return nil
}

// returnCredit sends a WINDOW_UPDATE frame for a stream, or for the connection if stream is 0.
func (c *connection) returnCredit(stream uint32, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.output()
	b.bytes = appendWindowUpdate(b.bytes, stream, uint32(n))
}

// checkLength counts the data of a call. It reports whether the length agrees with the content-length, if there is one.
func (i *incoming) checkLength(length, n int, end bool) bool {
	if length < 0 {
		return true
	}
	i.total += n
	return i.total == length || i.total < length && !end
}

// charge takes n received bytes from the flow-control window of a call, and reports whether the client was allowed to
// send them. Credit that other goroutines have granted is added only when needed, which saves the lock.
func (c *connection) charge(call *Call, n int) bool {
	i := &call.in
	if n > i.credit {
		c.mu.Lock()
		i.credit, call.granted = i.credit+call.granted, 0
		c.mu.Unlock()
	}
	i.credit -= n
	i.used += n
	return i.credit >= -c.in.window.overdraft()
}

// assemble adds the data of a DATA frame to the call's current gRPC message, delivers the message when it is complete,
// and returns the data that belongs to the next. A message begins with a prefix of five bytes: a compression flag and
// the length.
func (c *connection) assemble(call *Call, data []byte) (rest []byte) {
	i := &call.in
	if i.prefixed < len(i.prefix) {
		n := copy(i.prefix[i.prefixed:], data)
		i.prefixed += n
		data = data[n:]
		if i.prefixed < len(i.prefix) {
			return nil
		}
		if length := binary.BigEndian.Uint32(i.prefix[1:]); uint64(length) > uint64(c.server.o.MaxReceiveBytes) {
			c.fail(call, status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", length, c.server.o.MaxReceiveBytes))
			return nil
		}
	}
	length := i.length()
	missing := length - len(i.message)
	n := min(missing, len(data))
	if n == length { // the whole message is in this frame, as usual
		i.message = append(make([]byte, 0, length), data[:n]...)
	} else {
		if free := cap(i.message) - len(i.message); n > free {
			// The capacity is at most twice what has arrived, so that a client cannot reserve
			// memory by announcing a length.
			grown := make([]byte, len(i.message), min(length, 2*(len(i.message)+n)))
			copy(grown, i.message)
			i.message = grown
		}
		i.message = append(i.message, data[:n]...)
		i.held.Add(int64(n))
		c.buffered.Add(int64(n))
		if c.failIfOverLimit(call, 0, length) {
			return nil
		}
		if length > requestmem.TinyBytes {
			c.startArrivalTimeout(call)
		}
	}
	if n < missing {
		if c.isClosed(call) { // its handler has answered before the end of the request
			c.release(i)
			i.raw = true
		}
		return nil
	}
	c.deliver(call)
	return data[n:]
}

// failIfOverLimit fails a call if the connection has no room for n more bytes of a message of whole
// bytes. It reports whether the call has failed.
func (c *connection) failIfOverLimit(call *Call, n, whole int) bool {
	err := c.buffered.check(n, whole)
	if err != nil {
		c.fail(call, err)
	}
	return err != nil
}

// countUnaryRequest counts the request of a unary call as buffered while its client has not ended its side, so that
// such calls cannot hold memory without limit.
func (c *connection) countUnaryRequest(call *Call) {
	i := &call.in
	n := len(call.request) + len(i.message) - int(i.held.Load()) // a second message may have begun
	if n > 0 && !c.failIfOverLimit(call, n, len(call.request)) && !c.isClosed(call) {
		i.held.Add(int64(n))
		c.buffered.Add(int64(n))
		c.startArrivalTimeout(call)
	}
}

// startArrivalTimeout resets a call unless its current message is released in time.
func (c *connection) startArrivalTimeout(call *Call) {
	if call.in.timeout == nil {
		call.in.timeout = time.AfterFunc(requestmem.ArrivalTimeout, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.resetCall(call, http2.ErrCodeEnhanceYourCalm)
		})
	}
}

// deliver passes a complete gRPC message on. A unary call keeps it as its request. A streaming call gives it to its
// StreamHandler if it has one, and otherwise queues it for RecvMsg.
func (c *connection) deliver(call *Call) {
	i := &call.in
	if i.prefix[0] > 1 { // gRPC's compression flag is 0 or 1
		c.fail(call, status.Errorf(codes.Internal, "grpc: received unexpected payload format %d", i.prefix[0]))
		return
	}
	m := message{data: i.message, compressed: i.prefix[0] != 0, credit: i.used}
	if call.stream == nil {
		if call.hasRequest {
			c.fail(call, errManyRequests)
			return
		}
		call.hasRequest, call.request, call.compressed = true, m.data, m.compressed
		c.release(i)
		i.prefixed, i.used = 0, 0
		return
	}
	if c.failIfOverLimit(call, len(m.data)-int(i.held.Load()), len(m.data)) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if i.needsCredit {
		m.credit -= c.releaseCredit(call)
	}
	c.release(i)
	i.prefixed, i.used, i.needsCredit = 0, 0, false
	if handler := call.stream.handler; handler != nil && !call.closed {
		call.stream.taken += m.credit
		c.mu.Unlock()
		c.receive(call, handler, m)
		c.mu.Lock()
		return
	}
	if !call.closed {
		c.buffered.Add(int64(len(m.data)))
		call.stream.inbox = append(call.stream.inbox, m)
		call.stream.changed.Broadcast()
	}
}

// release drops the current message, takes it out of the count of buffered bytes, and stops its timeout.
func (c *connection) release(i *incoming) {
	if i.held.Load() > 0 {
		c.buffered.Add(-i.held.Swap(0))
	}
	if i.timeout != nil {
		i.timeout.Stop()
	}
	i.message, i.timeout = nil, nil
}

// fail passes err to the handler of a call instead of a request. Further data of the call is dropped.
func (c *connection) fail(call *Call, err error) {
	c.release(&call.in)
	call.in.raw = true
	if call.stream != nil {
		c.deliverEnd(call, err)
		return
	}
	if !call.in.dispatched {
		call.request, call.failure = nil, err
	}
	c.complete(call)
}

// deliverEnd tells the handler of a stream that no more messages follow. why is io.EOF if the
// client has ended its side.
func (c *connection) deliverEnd(call *Call, why error) {
	c.mu.Lock()
	first := call.stream.end == nil
	if first {
		call.stream.end = why
		call.stream.changed.Broadcast()
	}
	c.mu.Unlock()
	if a := call.stream.handler; a != nil && first {
		a.End(why)
	}
}

// endRequest handles the end of the client's side of a stream.
func (c *connection) endRequest(call *Call) {
	i := &call.in
	i.ended = true
	call.clientEnded.Store(true)
	if i.raw { // a plain HTTP request, or a call that has failed already
		if call.headers.httpStream != nil {
			c.deliverEnd(call, io.EOF)
		}
		return
	}
	if i.prefixed > 0 { // in the middle of a message
		c.fail(call, status.Error(codes.Internal, io.ErrUnexpectedEOF.Error()))
		return
	}
	if call.stream != nil {
		c.deliverEnd(call, io.EOF)
		return
	}
	c.complete(call)
}

// complete dispatches a unary call when its request is complete, or has failed.
func (c *connection) complete(call *Call) {
	if call.in.dispatched {
		return
	}
	c.release(&call.in)
	if !call.hasRequest && call.failure == nil {
		call.failure = errNoRequest
	}
	if call.in.needsCredit {
		c.mu.Lock()
		c.releaseCredit(call)
		c.mu.Unlock()
	}
	c.dispatch(call)
}

// dispatch starts the handler of a call. It first tries those that run on this goroutine without blocking (a
// StreamHandler or DirectHandler), and else uses a worker goroutine. While the client does not read its answers
// (congested), the call waits instead.
func (c *connection) dispatch(call *Call) {
	call.in.dispatched = true
	c.server.observers.begin(call)
	if c.congested.Load() && c.park(call) {
		return
	}
	if call.stream != nil && c.openStreamHandler(call) {
		return
	}
	if direct := call.headers.method.direct; direct != nil && call.failure == nil && !call.compressed && direct(call) {
		return
	}
	c.server.run(call)
}

// requestCredit asks for extra flow-control credit if the rest of the current message is larger than the stream's
// window. Otherwise the message could never be completed. A stream gets it only after its handler has taken all earlier
// messages.
func (c *connection) requestCredit(call *Call) {
	i := &call.in
	if i.prefixed < len(i.prefix) || i.raw || i.needsCredit {
		return
	}
	missing := i.length() - len(i.message)
	if call.stream == nil {
		// A unary call also waits for the end of the client's side, and gets no credit back before. A client on nghttp2,
		// such as Node, holds back even that empty frame while the window is 0. So one byte must be left.
		missing++
	}
	if missing <= i.credit {
		return
	}
	c.mu.Lock()
	i.credit, call.granted = i.credit+call.granted, 0
	lacks := missing > i.credit && !call.closed
	if lacks && c.in.window.wide {
		c.mu.Unlock()
		c.narrowWindow() // it calls this function again
		return
	}
	defer c.mu.Unlock()
	if !lacks {
		return
	}
	i.needsCredit = true
	call.creditWanted = missing - i.credit
	if call.stream == nil || len(call.stream.inbox) == 0 {
		c.queueForCredit(call)
	}
}

// queueForCredit adds a call to the queue for credit for large messages. Its handler has taken all
// earlier messages. The caller holds mu.
func (c *connection) queueForCredit(call *Call) {
	if !call.creditQueued {
		call.creditQueued = true
		c.mu.creditQueue = append(growCalls(c.mu.creditQueue), call)
	}
	c.grantQueuedCredit()
}

// grantQueuedCredit grants extra flow-control credit to the calls that wait to receive a large message, in order, while
// the connection's total stays within maxLargeBytes. One call alone may exceed that. The caller holds mu.
func (c *connection) grantQueuedCredit() {
	for len(c.mu.creditQueue) > 0 {
		call := c.mu.creditQueue[0]
		if call.creditWanted > 0 && c.mu.extraCredit > 0 && c.mu.extraCredit+call.creditWanted > maxLargeBytes {
			return
		}
		c.mu.creditQueue[0] = nil
		c.mu.creditQueue = c.mu.creditQueue[1:]
		call.creditQueued = false
		if call.creditWanted > 0 { // otherwise the message was completed without credit, or the call is over
			call.extraCredit, call.creditWanted = call.creditWanted, 0
			c.mu.extraCredit += call.extraCredit
			c.grant(call, call.extraCredit)
		}
	}
}

// releaseCredit takes back the extra credit of a call, and returns its size. The caller holds mu.
func (c *connection) releaseCredit(call *Call) int {
	extra, waited := call.extraCredit, call.creditWanted > 0
	call.creditWanted, call.extraCredit = 0, 0
	if extra > 0 || waited {
		c.mu.extraCredit -= extra
		c.grantQueuedCredit()
	}
	return extra
}

// grant gives the client credit for n more bytes on the stream of a call. The caller holds mu.
func (c *connection) grant(call *Call, n int) {
	call.granted += n
	b := c.output()
	b.bytes = appendWindowUpdate(b.bytes, call.id, uint32(n))
	c.signal()
}

// take counts n bytes that the handler of a stream has taken, and grants them again once they are half a window. The
// caller holds mu.
func (c *connection) take(call *Call, n int) {
	s := call.stream
	if s.taken += n; s.taken > callWindow/2 && s.end == nil && !call.closed {
		c.grant(call, s.taken)
		s.taken = 0
	}
}
