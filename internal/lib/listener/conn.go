package listener

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/peer"
)

// Conn is a client's connection that a Port has accepted. It replays the bytes that were read to detect the protocol.
// When it is closed, it frees its slot in the port and releases what unsent answers hold.
type Conn struct {
	net.Conn        // a *rawConn, or a *tls.Conn over it; set before a branch returns the connection
	peeked   []byte // read to detect the protocol and not yet replayed; set like Conn
	raw      *rawConn
	port     *Port
	id       uint64 // see ConnectionOf

	mu struct {
		sync.Mutex
		closed bool
		held   map[*hold]struct{}
	}
}

// hold is a resource that an answer holds until the answer has been sent.
type hold struct{ release func() }

// Read replays the bytes that were read to detect the protocol, then reads the connection. It is
// not safe for concurrent use; gRPC and net/http have one reader for each connection.
func (c *Conn) Read(b []byte) (int, error) {
	if len(c.peeked) > 0 {
		n := copy(b, c.peeked)
		c.peeked = c.peeked[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}

// Close closes the connection; further calls have no effect. When a connection ends, gRPC drops its
// unsent answers without notice, so Close releases what they hold.
func (c *Conn) Close() error {
	c.raw.closing.Store(true)
	err := c.Conn.Close()
	c.mu.Lock()
	first := !c.mu.closed
	held := c.mu.held
	c.mu.closed, c.mu.held = true, nil
	c.mu.Unlock()
	if first {
		c.port.release(addressOf(c.raw.RemoteAddr()))
	}
	for h := range held {
		h.release()
	}
	return err
}

// OnDrain sets the function that ends the connection after its running calls. The receiver of Options.Secured calls it
// as Drain of the connection below TLS.
func (c *Conn) OnDrain(drain func()) { c.raw.drain.Store(&drain) }

// Bare returns the operating system's connection, to which several buffers can be written in one
// call. With TLS it returns the encrypting connection.
func (c *Conn) Bare() net.Conn {
	if _, ok := c.TLS(); ok {
		return c.Conn
	}
	return c.raw.Conn.Conn
}

// TLS returns the state of TLS, and false for a connection without TLS.
func (c *Conn) TLS() (tls.ConnectionState, bool) {
	conn, ok := c.Conn.(*tls.Conn)
	if !ok {
		return tls.ConnectionState{}, false
	}
	return conn.ConnectionState(), true
}

// RemoteAddr returns the client's address. It carries the connection, so that handlers can find it: see FromContext.
func (c *Conn) RemoteAddr() net.Addr { return peerAddress{c.Conn.RemoteAddr(), c} }

// peerAddress is the address of a client together with its connection.
type peerAddress struct {
	net.Addr
	connection *Conn
}

// Kind returns Options.Kind of the port that accepted the connection.
func (c *Conn) Kind() int { return c.port.o.Kind }

// FromContext returns the connection that carries the call of ctx. It returns false if no Port accepted that
// connection.
func FromContext(ctx context.Context) (*Conn, bool) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil, false
	}
	address, ok := p.Addr.(peerAddress)
	return address.connection, ok
}

// lastConnID numbers the connections of all ports.
var lastConnID atomic.Uint64

// ConnectionOf returns a number that no other connection of this process has, and the client's address. The number is 0
// if no Port accepted the connection. The address may then be nil.
func ConnectionOf(ctx context.Context) (id uint64, address net.Addr) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return 0, nil
	}
	if a, ok := p.Addr.(peerAddress); ok {
		return a.connection.id, a.Addr
	}
	return 0, p.Addr
}

// ReleaseOnClose binds a resource that the answer to the call of ctx holds to the connection of the call. The resource
// is released once: by the function that it returns, or by the end of the connection, whichever comes first. If no Port
// accepted the connection, its end cannot be observed: the function then calls release at once and returns nil.
func ReleaseOnClose(ctx context.Context, release func()) func() {
	c, ok := FromContext(ctx)
	if !ok {
		release()
		return nil
	}
	h := &hold{release}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		release()
		return nil
	}
	if c.mu.held == nil {
		c.mu.held = make(map[*hold]struct{})
	}
	c.mu.held[h] = struct{}{}
	return func() { c.unregister(h) }
}

// unregister releases h unless the end of the connection has released it.
func (c *Conn) unregister(h *hold) {
	c.mu.Lock()
	_, held := c.mu.held[h]
	delete(c.mu.held, h)
	c.mu.Unlock()
	if held {
		h.release()
	}
}
