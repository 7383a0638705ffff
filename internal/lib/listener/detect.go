package listener

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"time"
)

// clientPreface is the start of the first bytes of every HTTP/2 client (RFC 9113, section 3.4).
// handshakeRecord is the first byte of every TLS handshake (RFC 8446, section 5.1).
const (
	clientPreface   = "PRI "
	handshakeRecord = 0x16
)

// The reasons that are logged for connections.
var (
	errEvicted   = errors.New("the client did not finish its handshake while others waited")
	errPeerPlain = errors.New("it connects without TLS, which this peer port requires; its peer URL for this member should begin with https://")
	errPeerTLS   = errors.New("it connects with TLS, which this peer port does not use; its peer URL for this member should begin with http://")
)

// dispatch detects the protocol of conn and hands conn to its branch, the listener of that protocol. g is conn's entry
// among the connections of unknown protocol, which may be evicted for others. withinLimit is false if the client's
// address has too many connections; the client is then refused in its own protocol.
func (p *Port) dispatch(conn *Conn, g *pendingConn, withinLimit bool) {
	_ = conn.SetDeadline(time.Now().Add(p.detectTimeout))
	to, err := p.detect(conn, g)
	var servePeer func()
	if err == nil && to == nil {
		servePeer, err = p.o.Peers.Identify(conn.Bare(), conn)
	}
	if evicted := p.pending.remove(g, err == nil); evicted {
		err = errEvicted
	}
	if err != nil {
		p.logRejected(conn, err)
		_ = conn.Close()
		return
	}
	if servePeer != nil {
		p.release(addressOf(conn.raw.RemoteAddr())) // the port no longer counts it
		servePeer()
		return
	}
	if !withinLimit {
		p.refuse(conn, to)
		return
	}
	_ = conn.SetDeadline(time.Time{})
	select {
	case to.conns <- conn:
	case <-to.closed:
		_ = conn.Close()
	case <-p.done:
		_ = conn.Close()
	}
}

// detect reads from conn until its protocol is known, performs the TLS handshake if there is one, and returns the
// listener for that protocol. That is nil for a cluster member on a peer port. pending is conn's entry among the
// unidentified connections, through which handshakes take turns.
func (p *Port) detect(conn *Conn, pending *pendingConn) (*branch, error) {
	var first [1]byte
	if _, err := io.ReadFull(conn.raw.Conn.Conn, first[:]); err != nil {
		return nil, err
	}
	conn.raw.peeked = first[:]
	switch handshake := first[0] == handshakeRecord; {
	case p.o.Peers != nil && handshake && p.o.TLS == nil:
		return nil, errPeerTLS
	case p.o.TLS == nil || !handshake && p.o.Plain:
		return p.detectPlain(conn)
	case p.o.Peers != nil && !handshake:
		return nil, errPeerPlain
	}
	secure := tls.Server(conn.raw, p.o.TLS)
	p.pending.acquireWorker(pending)
	conn.raw.handshaking = pending
	err := secure.HandshakeContext(p.handshakes)
	conn.raw.handshaking = nil
	p.pending.releaseWorker(pending)
	if err != nil {
		if notTLS, ok := errors.AsType[tls.RecordHeaderError](err); ok && notTLS.Conn != nil {
			writeTLSRequired(notTLS.Conn)
		}
		if p.o.Refused != nil {
			p.o.Refused(conn.raw.RemoteAddr(), err)
		}
		if p.o.Peers != nil {
			err = fmt.Errorf("TLS: %w", err)
		}
		return nil, err
	}
	conn.Conn = secure
	if p.o.Secured != nil {
		p.o.Secured(secure)
	}
	if p.o.Peers != nil {
		return p.detectPlain(conn)
	}
	switch secure.ConnectionState().NegotiatedProtocol {
	case "h2":
		if conn.raw.offersHTTP1 {
			return p.mixed, nil
		}
		return p.http2, nil
	case "http/1.1":
		return p.http1, nil
	}
	return p.detectPlain(conn)
}

// detectPlain returns the listener for HTTP/2 if conn begins with its preface, and otherwise that for HTTP/1. On a peer
// port one byte decides, and the result is nil for a cluster member. The bytes read are replayed later.
func (p *Port) detectPlain(conn *Conn) (*branch, error) {
	first := make([]byte, len(clientPreface))
	if p.o.Peers != nil {
		first = first[:1]
	}
	n := 0
	var err error
	// The first byte that differs decides, so that a request line shorter than the preface is not waited for.
	for n < len(first) && err == nil && string(first[:n]) == clientPreface[:n] {
		var m int
		m, err = conn.Conn.Read(first[n:])
		n += m
	}
	if err != nil && (n == 0 || !errors.Is(err, io.EOF)) {
		return nil, err
	}
	conn.peeked = first[:n]
	if p.o.Peers != nil && first[0] == p.o.Peers.First {
		return nil, nil
	}
	if string(first[:n]) == clientPreface {
		return p.http2, nil
	}
	return p.http1, nil
}
