package listener

import (
	"crypto/tls"
	"slices"
	"sync/atomic"
	"time"

	"holdfast/internal/lib/tlsjoin"
)

// rawConn is a client's connection below TLS. It replays the byte that was read to detect TLS, and
// notifies pendingConns when a handshake waits for the client.
type rawConn struct {
	tlsjoin.Conn
	peeked []byte // read to detect TLS and not yet replayed; only one goroutine reads at a time

	pending     *pendingConns
	handshaking *pendingConn // nil unless a handshake is in progress
	offersHTTP1 bool         // the client offered HTTP/1 beside HTTP/2 by ALPN; set only with Options.Mixed, see recordALPN

	closing atomic.Bool            // Close has been called
	drain   atomic.Pointer[func()] // see Conn.OnDrain
}

// Closed reports whether the connection's server has closed it.
func (w *rawConn) Closed() bool { return w.closing.Load() }

// Drain asks the client to finish its calls and to connect again, if the connection's server can do that.
func (w *rawConn) Drain() {
	if drain := w.drain.Load(); drain != nil {
		(*drain)()
	}
}

// Read replays what was read before, then reads the connection. Only a few handshakes may compute at a time, so one
// that waits for its client gives up its turn meanwhile.
func (w *rawConn) Read(b []byte) (n int, err error) {
	if len(w.peeked) > 0 {
		n = copy(b, w.peeked)
		w.peeked = w.peeked[n:]
		return n, nil
	}
	if w.handshaking == nil {
		return w.Conn.Read(b)
	}
	w.pending.releaseWorker(w.handshaking)
	n, err = w.Conn.Read(b)
	w.pending.acquireWorker(w.handshaking)
	return n, err
}

// Write writes b. In a handshake it notes that the client was answered, which gives it longer before it is evicted.
func (w *rawConn) Write(b []byte) (int, error) {
	if w.handshaking != nil {
		w.pending.markAnswered(w.handshaking)
	}
	return w.Conn.Write(b)
}

// closeWriteTimeout limits the time for the TLS close alert.
const closeWriteTimeout = 100 * time.Millisecond

// SetWriteDeadline shortens the five seconds that crypto/tls allows for its close alert: a member
// that stops has many connections to close.
func (w *rawConn) SetWriteDeadline(t time.Time) error {
	if soon := time.Now().Add(closeWriteTimeout); w.closing.Load() && t.After(soon) {
		t = soon
	}
	return w.Conn.SetWriteDeadline(t)
}

// recordALPN returns a copy of secure that records on each connection whether the client also offered HTTP/1.
func recordALPN(secure *tls.Config) *tls.Config {
	config, ask := secure.Clone(), secure.GetConfigForClient
	config.GetConfigForClient = func(client *tls.ClientHelloInfo) (*tls.Config, error) {
		if w, ok := client.Conn.(*rawConn); ok {
			w.offersHTTP1 = slices.Contains(client.SupportedProtos, "http/1.1")
		}
		if ask == nil {
			return nil, nil
		}
		return ask(client)
	}
	return config
}
