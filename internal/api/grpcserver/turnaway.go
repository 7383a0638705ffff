package grpcserver

import (
	"encoding/binary"
	"time"

	"golang.org/x/net/http2"
)

// A server turns a call away with a GOAWAY frame whose last stream id lies before the call. gRPC clients then know that
// the call was not processed, and send it again on another connection without telling their caller. They also connect
// again at once, so a delayed handshake keeps this server out of their rotation for most of the time.

// maxReplayBytes is about the largest request that gRPC clients keep in order to send it again: 256 KiB in grpc-go and
// gRPC's C core. GOAWAY would fail a larger one, so it goes to its handler.
const maxReplayBytes = 255 << 10

// Method returns the path of the call: /service/name.
func (c *Call) Method() string { return c.headers.method.path }

// TurnAwayNext has the connection turn the next call of this streaming method away, whatever Options.TurnAway says.
func (c *Call) TurnAwayNext() { c.conn.unwanted.Store(c.headers.method) }

// turnAway sends GOAWAY if the call should go to another server, and reports whether that has dropped the call. The
// GOAWAY names the last stream that a handler has got, so clients safely repeat the later ones; requests too large for
// clients to repeat are kept too. A connection that has carried plain HTTP (a proxy or browser) is left alone.
func (c *connection) turnAway(call *Call) bool {
	shouldTurnAway := c.server.o.TurnAway
	if shouldTurnAway == nil || c.in.carriedHTTP || call.failure != nil || call.compressed ||
		!shouldTurnAway(call) && (call.stream == nil || c.unwanted.Load() != call.headers.method) {
		return false
	}
	c.mu.Lock()
	if c.mu.goingAway {
		c.mu.Unlock()
		return false
	}
	lastAccepted := c.in.dispatched
	for id, open := range c.mu.calls {
		if id > lastAccepted && open.requestBytes() > maxReplayBytes {
			lastAccepted = id
		}
	}
	var unprocessed []*Call
	for id, open := range c.mu.calls {
		if id > lastAccepted {
			unprocessed = append(unprocessed, open)
		}
	}
	c.mu.newest = lastAccepted
	c.goAway("this member is unhealthy")
	c.mu.Unlock()
	for _, open := range unprocessed {
		c.drop(open)
	}
	return call.id > lastAccepted
}

// requestBytes returns the size of the request of a call that no handler has got, or 0 if it is not known yet. Only the
// reader calls it.
func (c *Call) requestBytes() int {
	if c.in.prefixed == len(c.in.prefix) {
		return int(binary.BigEndian.Uint32(c.in.prefix[1:]))
	}
	return len(c.request)
}

// delayHandshake waits for Options.HandshakeDelay before the server's first frame, but only until the client sends a
// request. gRPC clients wait for that frame before they use a connection. Other clients of HTTP/2 do not, so they are
// not delayed. What arrives meanwhile stays in the reader's buffer.
func (c *connection) delayHandshake() {
	if c.server.o.HandshakeDelay == nil {
		return
	}
	delay := c.server.o.HandshakeDelay()
	if delay <= 0 {
		return
	}
	_ = c.conn.SetReadDeadline(time.Now().Add(delay))
	for in := &c.in; in.to < len(in.buffer) && !hasRequest(in.buffer[:in.to]); {
		n, err := c.conn.Read(in.buffer[in.to:])
		if in.to += n; err != nil {
			break // the reader gets any other error than the deadline again
		}
	}
	_ = c.conn.SetReadDeadline(time.Now().Add(prefaceTimeout))
}

// hasRequest reports whether the first bytes of a connection include the start of a HEADERS frame.
func hasRequest(b []byte) bool {
	for at := len(http2.ClientPreface); at+frameHeaderBytes <= len(b); at += frameHeaderBytes + int(binary.BigEndian.Uint32(b[at:])>>8) {
		if http2.FrameType(b[at+3]) == http2.FrameHeaders {
			return true
		}
	}
	return false
}
