package transport

import (
	"errors"
	"net"
	"slices"
	"syscall"
	"time"
)

// When a process ends, the kernel closes its connections and refuses new ones. The urgent link reports a peer of which
// it sees both to Handler.Gone (P9). Neither is enough alone: a proxy may reset connections, and the URLs of a peer
// that is reached by reverse connections may always refuse.

// The kernel closes the sockets of a process one by one, so the listener may still take a connection and then reset it.
// Therefore the first attempts after a lost connection follow each other quickly. The pause doubles each time.
const (
	quickAttempts   = 4
	firstQuickPause = 2 * time.Millisecond
)

// goneWatch is what the urgent link remembers in order to tell that its peer is gone.
type goneWatch struct {
	armed    bool // the last connection was one to the peer's URLs, and the peer was not reported since
	attempts int  // failed attempts since that connection
}

// failed handles a failed attempt to reconnect to p. If all its URLs refuse connections and its own have
// ended, its process seems to be gone, and the Handler is told once. Until then, failed returns a short pause
// for each of the first attempts. 0 means the usual backoff.
func (w *goneWatch) failed(p *peer, err error) time.Duration {
	if !w.armed {
		return 0
	}
	if nobodyListens(err) && !p.t.receivesFrom(p) {
		w.armed = false
		p.t.handler.Gone(p.id)
		return 0
	}
	if w.attempts++; w.attempts <= quickAttempts {
		return firstQuickPause << (w.attempts - 1)
	}
	return 0
}

// nobodyListens reports whether an error of dialURLs says that the connection was refused at every URL.
func nobodyListens(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(one error) bool { return !nobodyListens(one) })
	}
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "dial" {
		return false
	}
	if _, lookup := errors.AsType[*net.DNSError](op); lookup {
		return false
	}
	return errors.Is(op, syscall.ECONNREFUSED) || op.Net == "unix" && errors.Is(op, syscall.ENOENT)
}

// receivesFrom reports whether messages of a peer may still reach the Handler over a connection that it has opened.
func (t *Transport) receivesFrom(p *peer) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.inbound[inboundKey{p.id, ClassUrgent}] != nil || t.mu.inbound[inboundKey{p.id, ClassData}] != nil
}
