package tlsconf

import (
	"context"
	"crypto/tls"
	"maps"
	"sync"
	"time"
	"weak"

	"go.uber.org/zap"

	"holdfast/internal/lib/throttle"
)

// openConnections are the connections whose other side has shown a certificate. The pointers are
// weak, so the owners of the connections need not report their end.
type openConnections struct {
	sync.Mutex
	conns map[weak.Pointer[tls.Conn]]struct{}
	prune int                 // the size of conns at which collected connections are removed
	seen  map[string]sighting // by clientName
}

// list returns the connections, without those that are known to be closed.
func (o *openConnections) list() (conns []*tls.Conn) {
	o.Lock()
	defer o.Unlock()
	for p := range o.conns {
		if conn := p.Value(); conn != nil {
			if c, ok := conn.NetConn().(clientConn); !ok || !c.Closed() {
				conns = append(conns, conn)
			}
		}
	}
	return conns
}

// clientConn is the connection below TLS at a client port.
type clientConn interface {
	Closed() bool
	// Drain asks the client to finish its calls and to connect again.
	Drain()
}

// drainTime is how long a connection of a dropped secret may finish what is under way.
const drainTime = 2 * time.Second

// checkInterval is how often CloseRevoked looks for changed files.
const checkInterval = 250 * time.Millisecond

// Track makes CloseRevoked watch a connection whose handshake is complete, and close it when its certificate is revoked
// (T5). Connections are held by weak pointers, and collected ones are removed whenever the set has doubled. It may be
// called on a nil Builder, and more than once for a connection.
func (b *Builder) Track(conn *tls.Conn) {
	if b == nil || !b.revokes() || len(conn.ConnectionState().PeerCertificates) == 0 {
		return
	}
	chain := filedChain(conn)
	o := &b.open
	o.Lock()
	o.remember(chain)
	o.conns[weak.Make(conn)] = struct{}{}
	if len(o.conns) > o.prune {
		maps.DeleteFunc(o.conns, func(p weak.Pointer[tls.Conn], _ struct{}) bool { return p.Value() == nil })
		o.prune = 2 * len(o.conns)
	}
	o.Unlock()
	b.closeIfRevoked(b.material.Load(), conn) // the files may have changed during the handshake
}

// revokes reports whether there is a file that can revoke certificates.
func (b *Builder) revokes() bool {
	return b.o.CRLFile != "" || b.o.TrustedCAFile != "" || b.o.SecretFile != ""
}

// CloseRevoked reads changed files and closes the tracked connections whose certificates they revoke, until ctx ends.
func (b *Builder) CloseRevoked(ctx context.Context) {
	if !b.revokes() {
		return
	}
	var checked *material
	for throttle.Sleep(ctx, checkInterval) {
		m := b.current()
		if m == checked {
			continue
		}
		checked = m
		for _, conn := range b.open.list() {
			b.closeIfRevoked(m, conn)
		}
	}
}

// closeIfRevoked closes conn if the loaded files m revoke the other side's certificate. It closes the connection below
// TLS, because the alert of TLS could wait for the other side.
func (b *Builder) closeIfRevoked(m *material, conn *tls.Conn) {
	s := conn.ConnectionState()
	why := m.checkRevoked(otherSide, s.PeerCertificates, s.VerifiedChains)
	if why == nil && m.dropped(s.VerifiedChains) {
		b.retire(conn)
	}
	if why != nil && conn.NetConn().Close() == nil {
		b.o.Logger.Warn("closed a connection whose certificate is revoked", zap.Stringer("remote-addr", conn.RemoteAddr()), zap.Error(why))
	}
}

// retire closes a connection of a dropped secret after drainTime. The other side usually has a new certificate by now,
// so it is asked to connect again, and what it has sent until then is still read.
func (b *Builder) retire(conn *tls.Conn) {
	b.o.Logger.Info("closing a connection whose certificate is from a dropped secret", zap.Stringer("remote-addr", conn.RemoteAddr()))
	time.AfterFunc(drainTime, func() { _ = conn.NetConn().Close() })
	if c, ok := conn.NetConn().(clientConn); ok {
		c.Drain()
		return
	}
	go conn.CloseWrite() // it may wait for the other side until the connection is closed
}
