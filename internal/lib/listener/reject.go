package listener

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"go.uber.org/zap"
)

// RejectionLog limits the log lines about rejected connections: a hostile client can cause thousands in a second.
type RejectionLog struct {
	Period time.Duration // in which there may be rejectionLines

	mu         sync.Mutex
	since      time.Time // the start of the period that lines counts for
	lines      int
	suppressed int64 // rejections without a log line since the last line
}

const rejectionLines = 10

// Warn logs why a connection was rejected, unless the period has had its lines. The next line counts those left out.
func (r *RejectionLog) Warn(log *zap.Logger, message string, from net.Addr, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := time.Now(); now.Sub(r.since) >= r.Period {
		r.since, r.lines = now, 0
	}
	if r.lines++; r.lines > rejectionLines {
		r.suppressed++
		return
	}
	log.Warn(message, zap.Stringer("remote-addr", from), zap.Error(err), zap.Int64("not-logged-before", r.suppressed))
	r.suppressed = 0
}

const clientRejected = "rejected connection on client endpoint"

// logRejected logs why a connection was closed before it was handed to a server. The line is at debug level if the port
// has no TLS, or if the connection ended before the client sent anything, which is usually a health probe.
func (p *Port) logRejected(conn *Conn, err error) {
	switch from := conn.raw.RemoteAddr(); {
	case p.o.Peers != nil:
		p.o.Peers.Rejected(from, err)
	case p.o.TLS == nil || errors.Is(err, net.ErrClosed) || errors.Is(err, io.EOF) && len(conn.raw.peeked) == 0:
		p.o.Log.Debug("a connection closed before it sent a request", zap.Stringer("remote-addr", from), zap.Error(err))
	default:
		p.rejections.Warn(p.o.Log, clientRejected, from, err)
	}
}

// writeTLSRequired tells a client without TLS that this port speaks TLS. The answer is HTTP/1, since
// people try that first.
func writeTLSRequired(conn net.Conn) {
	const words = "This port speaks TLS: write https:// instead of http://.\n"
	_, _ = fmt.Fprintf(conn, "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", len(words), words)
}

// refuse tells a client, in its own protocol, that its address has too many connections, and closes the connection. to
// is the listener of that protocol.
func (p *Port) refuse(conn *Conn, to *branch) {
	defer conn.Close()
	message := fmt.Sprintf("too many connections from this address: one address may have %d of the %d that this member serves; close some, or share one", p.maxPerAddress, cap(p.slots))
	p.rejections.Warn(p.o.Log, clientRejected, conn.raw.RemoteAddr(), errors.New(message))
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	if to == p.http1 {
		_, _ = fmt.Fprintf(conn, "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s\n", len(message)+1, message)
	} else {
		p.o.RefuseHTTP2(conn, message)
	}
	// Closing a connection with unread data would reset it, and the client might not see the
	// answer. So the rest is read first.
	if half, ok := conn.raw.Conn.Conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
	_, _ = io.CopyN(io.Discard, conn, 64<<10)
}
