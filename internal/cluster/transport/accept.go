package transport

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/tlsjoin"
)

// A peer first sends a hello with its cluster, id, protocol versions and incarnation, the random number of its data
// directory. A reverse connection is one that it opens for this member's use, because its own URLs do not answer.

// handshakeRecord is the first byte of every TLS handshake (RFC 8446, section 5.1).
const handshakeRecord = 0x16

// accept accepts connections until l fails. It returns when all goroutines that serve them have ended.
func (t *Transport) accept(l net.Listener, secure *tls.Config, plain bool) error {
	for {
		conn, err := l.Accept()
		if err == nil {
			s := t.pending.add(conn)
			if s != nil {
				t.work.Go(func() { t.receive(s, secure, plain) })
			}
			continue
		}
		if t.ctx.Err() != nil {
			return nil
		}
		var temporary interface{ Temporary() bool }
		if !errors.As(err, &temporary) || !temporary.Temporary() {
			return err
		}
		// The process may be out of file descriptors, for example. Some will be free again.
		select {
		case <-time.After(10 * time.Millisecond):
		case <-t.ctx.Done():
			return nil
		}
	}
}

// receive identifies the other side of a connection and serves it. The first byte tells a peer from an HTTP client.
func (t *Transport) receive(s *pendingConn, secure *tls.Config, plain bool) {
	from := s.conn.RemoteAddr()
	_ = s.conn.SetDeadline(time.Now().Add(t.limits.HelloTimeout))
	conn, first, err := t.unwrap(s.conn, secure, plain)
	if err == nil && first != preface[0] {
		if !t.pending.remove(s) {
			_ = conn.Close()
			return
		}
		_ = conn.SetDeadline(time.Time{})
		t.http.take(conn, first)
		return
	}
	var h hello
	if err == nil {
		h, err = readHello(&prefixedConn{conn, []byte{first}})
	}
	if !t.pending.remove(s) {
		err = errors.New("it did not identify itself while other connections were waiting")
	}
	if err != nil {
		_ = s.conn.Close()
		t.reject(from, err)
		return
	}
	t.answerHello(conn, h)
}

// unwrap does the TLS handshake if the connection needs one, and reads the first byte after it.
func (t *Transport) unwrap(raw net.Conn, secure *tls.Config, plain bool) (conn net.Conn, first byte, err error) {
	var b [1]byte
	if _, err := io.ReadFull(raw, b[:]); err != nil {
		return nil, 0, err
	}
	if b[0] != handshakeRecord {
		if secure != nil && !plain {
			return nil, 0, errors.New("it connects without TLS, which this peer port requires; its peer URL for this member should begin with https://")
		}
		return raw, b[0], nil
	}
	if secure == nil {
		return nil, 0, errors.New("it connects with TLS, which this peer port does not use; its peer URL for this member should begin with http://")
	}
	server := tls.Server(&tlsjoin.Conn{Conn: &prefixedConn{raw, b[:]}}, secure)
	if err := server.HandshakeContext(t.ctx); err != nil {
		return nil, 0, fmt.Errorf("TLS: %w", err)
	}
	t.secured(server)
	var inner [1]byte
	if _, err := io.ReadFull(server, inner[:]); err != nil {
		return nil, 0, err
	}
	return server, inner[0], nil
}

// secured passes a connection to Config.Secured if it has TLS.
func (t *Transport) secured(conn net.Conn) {
	if secure, ok := conn.(*tls.Conn); ok && t.config.Secured != nil {
		t.config.Secured(secure)
	}
}

// prefixedConn is a connection whose first bytes were read already.
type prefixedConn struct {
	net.Conn
	first []byte
}

func (s *prefixedConn) Read(b []byte) (int, error) {
	if len(s.first) > 0 {
		n := copy(b, s.first)
		s.first = s.first[n:]
		return n, nil
	}
	return s.Conn.Read(b)
}

func readHello(r io.Reader) (hello, error) {
	body, err := readSealed(r)
	if err != nil {
		return hello{}, err
	}
	return decodeHello(body)
}

// checkHello checks a hello and returns the status for the answer.
func (t *Transport) checkHello(h hello) status {
	t.mu.Lock()
	removed := t.mu.removed[h.from]
	t.mu.Unlock()
	switch {
	case h.cluster != t.config.Identity.Cluster:
		return statusWrongCluster
	case removed:
		return statusRemoved
	case h.to != t.self || h.from == t.self:
		return statusWrongMember
	case h.max < protocolMin || h.min > protocolMax || h.class < ClassUrgent || h.class > ClassSnapshot:
		return statusVersion
	}
	return statusAccepted
}

// answerHello answers a hello, and serves the connection if it was accepted.
func (t *Transport) answerHello(conn net.Conn, h hello) {
	taken := false // a link of this member uses conn
	defer func() {
		if !taken {
			_ = conn.Close()
		}
	}()
	w := helloReply{status: t.checkHello(h), protocol: min(h.max, protocolMax), min: protocolMin, max: protocolMax,
		cluster: t.config.Identity.Cluster, member: t.self, versions: t.config.Hello, incarnation: t.config.Identity.Incarnation}
	var p *peer
	var why error
	if w.status == statusAccepted {
		p, w.status, why = t.admit(conn, h)
	}
	_, err := conn.Write(w.encode())
	if w.status != statusAccepted {
		if why == nil {
			why = errors.New(w.status.String())
		}
		t.reject(conn.RemoteAddr(), fmt.Errorf("it identifies as member %v of cluster %v and wants to reach member %v: %w", h.from, h.cluster, h.to, why))
		if errors.Is(why, ErrDataLost) {
			t.handler().Refused(h.from, fmt.Errorf("member %v says: %w", h.from, why))
		}
		return
	}
	if err != nil || h.probeOnly {
		return
	}
	_ = conn.SetDeadline(time.Time{})
	p.setHello(h.versions)
	if h.reverse {
		taken = p.deliverReverse(h.class, conn, h.versions)
		return
	}
	p.markInbound()
	t.serve(conn, h, p)
}

// admit checks what a valid hello says about the peer itself, and returns the peer or the reason for refusing it. A
// changed incarnation on either side means lost data. A reverse connection must authenticate the peer.
func (t *Transport) admit(conn net.Conn, h hello) (*peer, status, error) {
	if incarnationsDiffer(t.incarnations.of(h.from), h.incarnation) {
		return nil, statusDataLost, errors.New("it has another data directory than before: it has lost its data, or it belongs to another " +
			"founding of a cluster with the same list and token")
	}
	if incarnationsDiffer(h.known, t.config.Identity.Incarnation) {
		return nil, statusDataLost, ErrDataLost
	}
	p := t.peerForHello(h)
	if p == nil {
		return nil, statusBusy, nil
	}
	err := t.checkIncarnation(h.from, h.incarnation)
	switch {
	case errors.Is(err, ErrPeerDataLost):
		return nil, statusDataLost, err
	case err != nil:
		return nil, statusBusy, err
	}
	if h.reverse {
		if err := p.verifyReverse(conn); err != nil {
			return nil, statusBusy, err
		}
	}
	return p, statusAccepted, nil
}

func (s status) String() string {
	switch s {
	case statusAccepted:
		return "welcome"
	case statusRemoved:
		return "it was removed"
	case statusWrongCluster:
		return "that is a different cluster"
	case statusWrongMember:
		return "that is not this member"
	case statusVersion:
		return "it has no protocol version in common with this member"
	case statusBusy:
		return "too many unknown members are connecting"
	case statusDataLost:
		return "one of the two has run before with another data directory"
	}
	return "unknown"
}

// rejections limits how many rejected connections are logged.
type rejections struct {
	since   time.Time
	logged  int
	skipped int
}

// loggedRejections is the number of rejected connections that are logged in a minute.
const loggedRejections = 10

// reject logs why a connection was rejected, at most loggedRejections times a minute.
func (t *Transport) reject(from net.Addr, err error) {
	if t.ctx.Err() != nil || errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return // port checks and health checks connect and send nothing
	}
	t.mu.Lock()
	r := &t.mu.rejected
	if now := time.Now(); now.Sub(r.since) > time.Minute {
		*r = rejections{since: now, skipped: r.skipped}
	}
	if r.logged >= loggedRejections {
		r.skipped++
		t.mu.Unlock()
		return
	}
	r.logged++
	skipped := r.skipped
	r.skipped = 0
	t.mu.Unlock()
	t.log.Warn("rejected connection on peer endpoint", zap.Stringer("remote-addr", from), zap.Error(err), zap.Int("not-logged-before", skipped))
}
