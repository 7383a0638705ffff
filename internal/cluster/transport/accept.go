package transport

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"holdfast/internal/lib/listener"
)

// A peer first sends a hello with its cluster, id, protocol versions and incarnation, the random number of its data
// directory. A reverse connection is one that it opens for this member's use, because its own URLs do not answer.

// newPort returns the port that sorts the connections of l. Those of peers go to answerHello.
func (t *Transport) newPort(l net.Listener, secure *tls.Config, plain bool) *listener.Port {
	identify := func(conn net.Conn, greeting io.Reader) (serve func(), err error) {
		h, err := readHello(greeting)
		return func() { t.work.Go(func() { t.answerHello(conn, h) }) }, err
	}
	return listener.New(peerListener{l}, listener.Options{
		TLS: secure, Plain: plain, Secured: t.config.Secured, MaxHandshakes: t.limits.MaxUnidentifiedConns,
		Peers: &listener.Peers{Context: t.ctx, First: preface[0], Timeout: t.limits.HelloTimeout, Identify: identify, Rejected: t.reject},
	})
}

// peerListener gives accepted connections the same TCP options as those that this member opens.
type peerListener struct{ net.Listener }

func (l peerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	retransmitSooner(conn, false) // members send their entries over the connections that they open
	return conn, err
}

// secured passes a connection to Config.Secured if it has TLS.
func (t *Transport) secured(conn net.Conn) {
	if secure, ok := conn.(*tls.Conn); ok && t.config.Secured != nil {
		t.config.Secured(secure)
	}
}

func readHello(r io.Reader) (hello, error) {
	body, err := readSealed(r)
	if err != nil {
		return hello{}, err
	}
	return decodeHello(body)
}

// checkHello checks the first message of a peer's connection: its cluster, that
// it is not removed, whom it wants to reach, and its protocol versions. It
// returns the status for the answer.
func (t *Transport) checkHello(h hello) status {
	t.mu.Lock()
	removed := slices.Contains(t.mu.removed, h.from)
	t.mu.Unlock()
	switch {
	case h.cluster != t.config.Identity.Cluster:
		return statusWrongCluster
	case removed:
		return statusRemoved
	case h.versions.Recovery != t.config.Hello.Recovery: // releases up to 0.5.0 understand only the case above
		return statusWrongCluster
	case h.to != t.self || h.from == t.self:
		return statusWrongMember
	case h.max < protocolMin || h.min > protocolMax || h.class < ClassUrgent || h.class > ClassSnapshot:
		return statusVersion
	}
	return statusAccepted
}

// answerHello accepts or refuses a peer's connection after its first message h,
// and then serves it. A reverse connection, which the peer has opened for this
// member's use, goes to the link that waits for it instead.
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
		w.status, why = t.compareIncarnations(h)
	} else if h.cluster == w.cluster && h.versions.Recovery != w.versions.Recovery {
		why = &historyError{h.from}
	}
	postponed := w.status == statusAccepted && t.awaitsAcceptance(h)
	if w.status == statusAccepted && !postponed {
		p, w.status, why = t.admit(conn, h)
	}
	_, err := conn.Write(w.encode())
	if postponed && err == nil {
		if conn, err = t.awaitAcceptance(conn); err == nil {
			p, w.status, why = t.admit(conn, h)
		}
	}
	if w.status != statusAccepted {
		t.refuse(conn, h, cmp.Or(why, errors.New(w.status.String())))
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

// refuse logs why a peer's connection is refused. If the peer knows this member by another data directory, the handler
// is told.
func (t *Transport) refuse(conn net.Conn, h hello, why error) {
	t.reject(conn.RemoteAddr(), fmt.Errorf("it identifies as member %v of cluster %v and wants to reach member %v: %w",
		h.from, h.cluster, h.to, why))
	if errors.Is(why, ErrDataLost) {
		t.handler.Refused(h.from, why)
	}
	t.settle(why, h.urls)
}

// compareIncarnations refuses a hello if either side knows the other by a different incarnation, or if this is
// the first contact of two directories that began with different states.
func (t *Transport) compareIncarnations(h hello) (status, error) {
	if incarnationsDiffer(t.incarnations.of(h.from), h.incarnation) {
		return statusDataLost, errors.New("it has another data directory than before: it has lost its data or was " +
			"restored, or it belongs to a cluster that was bootstrapped separately with the same list and token")
	}
	if incarnationsDiffer(h.known, t.config.Identity.Incarnation) {
		return statusDataLost, t.dispute(h.from, h.incarnation, fmt.Errorf("member %v says: %w", h.from, ErrDataLost))
	}
	if t.Met(h.from) == 0 && firstStatesDiffer(t.config.Hello, h.versions) {
		return statusWrongCluster, &firstStateError{h.from, h.versions.Restored}
	}
	return statusAccepted, nil
}

// admit records the incarnation of the peer that has sent a valid hello, and returns the peer, or why it is refused. A
// connection that the peer opens for this member's use (reverse) must also authenticate the peer.
func (t *Transport) admit(conn net.Conn, h hello) (*peer, status, error) {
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

var statusTexts = map[status]string{
	statusAccepted:     "welcome",
	statusRemoved:      "it was removed",
	statusWrongCluster: "that is a different cluster",
	statusWrongMember:  "that is not this member",
	statusVersion:      "it has no protocol version in common with this member",
	statusBusy:         "too many unknown members are connecting",
	statusDataLost:     "one of the two has run before with another data directory",
}

func (s status) String() string { return cmp.Or(statusTexts[s], "unknown") }

// reject logs why a connection was rejected, at most ten times a minute.
func (t *Transport) reject(from net.Addr, err error) {
	if t.ctx.Err() != nil || errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return // port checks and health checks connect and send nothing
	}
	t.rejections.Warn(t.log, "rejected connection on peer endpoint", from, err)
}
