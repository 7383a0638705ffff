package grpcserver

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// connection is the connection of a client. One goroutine reads it and owns in. Another one writes the pending data.
type connection struct {
	server *Server
	conn   net.Conn
	peer   peer.Peer       // set before the first call, like base
	base   context.Context // parent of the contexts of calls

	in readerState // only for the reader

	buffered     bufferedBytes
	lastRead     atomic.Int64 // time of the last read, in nanoseconds of Unix time
	readerActive atomic.Bool  // the reader handles frames, and will see that pending data is written
	congested    atomic.Bool  // the client does not read its answers, so new calls wait

	nonblocking nonblockingWriter // writes without blocking; guarded by mu.writing
	wake        sync.Cond         // wakes the writer; its lock is mu
	written     chan struct{}     // closed when the writer has ended

	mu struct {
		sync.Mutex
		calls  map[uint32]*Call // Invariant: exactly the open calls
		busy   uint32           // number of calls that are open or whose handler has not returned
		parked []*Call          // complete calls that wait because the connection is congested

		pending       *batch // data for the next write; nil if there is none
		unwritten     []byte // unwritten rest of a batch; it precedes pending
		writing       bool   // a goroutine other than the writer writes
		idle          bool   // the writer waits
		postponed     bool   // the connection is in the server's list of postponed ones
		sendQueue     []*Call
		flushQueue    flushQueue
		window        int64 // flow-control window of the connection for data to the client
		initialWindow int64 // initial window of a call
		frameSize     int   // largest frame that the client accepts
		headers       headerEncoder
		copied        int // bytes in the queues of calls that were copied for this client
		lazy          int // calls that are sending a lazy message

		extraCredit int     // credit granted for large messages, in bytes
		creditQueue []*Call // calls that wait for such credit

		idleTimer *time.Timer // drains a connection that has carried plain HTTP requests and is idle

		newest     uint32 // last stream id of the final GOAWAY; before that, the highest that was opened
		goingAway  bool   // new calls are ignored
		ended      bool   // the connection is over; the writer writes what is pending and ends
		goAwayPing []byte // payload of the ping that follows the first GOAWAY
	}
}

func newConnection(s *Server, conn net.Conn) *connection {
	c := &connection{server: s, conn: conn, written: make(chan struct{})}
	c.wake.L = &c.mu
	c.mu.calls = map[uint32]*Call{}
	c.mu.window, c.mu.initialWindow, c.mu.frameSize = callWindow, callWindow, maxFrameBytes
	c.mu.headers.size = defaultTable
	c.in.prepare(s.o.MaxHeaderListBytes)
	return c
}

// serve makes the handshake, starts the writer, and then reads the connection until it ends.
func (c *connection) serve() {
	_ = c.conn.SetDeadline(time.Now().Add(prefaceTimeout))
	if secure, ok := c.conn.(*tls.Conn); ok && secure.Handshake() != nil {
		_ = c.conn.Close()
		return
	}
	_ = c.conn.SetWriteDeadline(time.Time{})
	c.peer = peer.Peer{Addr: c.conn.RemoteAddr(), LocalAddr: c.conn.LocalAddr(), AuthInfo: TLSInfo(c.conn)}
	if claim := c.server.o.Claim; claim != nil {
		c.buffered.claim = claim(&c.peer)
		defer c.buffered.claim.Close()
	}
	c.nonblocking.prepare(c.conn)
	c.base = c.server.observers.connection(context.Background(), c)
	defer c.server.observers.connectionEnds(c.base)
	c.lastRead.Store(time.Now().UnixNano())
	c.mu.Lock()
	c.sendSettings()
	c.mu.Unlock()
	go c.write()
	stop := c.keepAlive()
	err := c.read()
	stop()
	c.end(err)
}

// TLSInfo returns the state of a TLS connection as gRPC handlers expect it, or nil for a plain connection.
func TLSInfo(conn net.Conn) credentials.AuthInfo {
	conn, _ = rawConn(conn)
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return nil
	}
	return credentials.TLSInfo{
		State:          secure.ConnectionState(),
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}
}

// sendSettings sends the server's settings, and raises the connection's window to connectionWindow. The caller holds
// mu.
func (c *connection) sendSettings() {
	b := c.output()
	settings := []http2.Setting{{ID: http2.SettingMaxHeaderListSize, Val: c.server.o.MaxHeaderListBytes}}
	if c.server.o.MaxStreams != math.MaxUint32 {
		settings = append(settings, http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: c.server.o.MaxStreams})
	}
	b.bytes = appendFrameHeader(b.bytes, 6*len(settings), http2.FrameSettings, 0, 0)
	for _, s := range settings {
		b.bytes = append(b.bytes, byte(s.ID>>8), byte(s.ID), byte(s.Val>>24), byte(s.Val>>16), byte(s.Val>>8), byte(s.Val))
	}
	b.bytes = appendWindowUpdate(b.bytes, 0, connectionWindow-callWindow)
}

// end cancels all calls, lets the writer send what is pending, and closes the connection. If err is a connectionError,
// the client gets a GOAWAY frame with it.
func (c *connection) end(err error) {
	var clientErr *connectionError
	c.mu.Lock()
	parked := c.mu.parked
	c.mu.creditQueue, c.mu.parked = nil, nil
	for _, call := range c.mu.calls {
		c.cancel(call)
	}
	for _, call := range parked {
		c.buffered.Add(-int64(len(call.request)))
		c.handlerDone(call) // it waited for a handler that will now never run
	}
	c.mu.sendQueue, c.mu.flushQueue = nil, flushQueue{}
	if errors.As(err, &clientErr) {
		b := c.output()
		b.bytes = appendGoAway(b.bytes, c.mu.newest, clientErr.code, clientErr.why)
	}
	c.mu.ended = true
	if c.mu.idleTimer != nil {
		c.mu.idleTimer.Stop()
	}
	c.wake.Signal()
	c.mu.Unlock()
	timeout := closeTimeout
	drained := c.in.gotSettings && errors.Is(err, os.ErrDeadlineExceeded) // after the last call, see closeIfDrained
	if drained {
		timeout = lastAnswerTimeout
	}
	_ = c.conn.SetWriteDeadline(time.Now().Add(timeout))
	<-c.written
	if clientErr != nil || drained {
		// Closing a socket with unread data would reset the connection, and the client might not receive the GOAWAY.
		_ = c.conn.SetReadDeadline(time.Now().Add(closeTimeout))
		_, _ = io.CopyN(io.Discard, c.conn, connectionWindow)
	}
	_ = c.conn.Close()
}

// call returns the open call with this stream id, or nil.
func (c *connection) call(id uint32) *Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.calls[id]
}

// isClosed reports whether the connection has forgotten the call.
func (c *connection) isClosed(call *Call) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return call.closed
}

// wakeCall wakes the goroutines that wait for a change of the call.
func (c *connection) wakeCall(call *Call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call.stream != nil {
		call.stream.changed.Broadcast()
	}
}

// closeCall cancels and forgets a call, and frees its queued data and its flow-control credit. The caller holds mu.
func (c *connection) closeCall(call *Call) {
	if call.closed {
		return
	}
	call.closed = true
	call.lifetime.end(cancelled)
	delete(c.mu.calls, call.id)
	c.releaseCredit(call)
	c.buffered.Add(-call.in.held.Swap(0))
	for _, p := range call.out.parts {
		if p.free(); p.owner == nil { // data without an owner counts in mu.copied
			c.mu.copied -= len(p.data)
		}
	}
	call.out.parts, call.out.bytes = nil, 0
	c.resumeParked()
	if call.stream != nil {
		for _, m := range call.stream.inbox {
			c.buffered.Add(-int64(len(m.data)))
		}
		call.stream.inbox = nil
		call.stream.changed.Broadcast()
	}
	if !call.handling {
		c.mu.busy--
	}
	c.closeIfDrained()
}

// handlerDone records that the handler of a call has returned, or that a direct call was answered. The caller holds mu.
func (c *connection) handlerDone(call *Call) {
	if !call.handling {
		return
	}
	call.handling = false
	if call.closed {
		c.mu.busy--
	}
}
