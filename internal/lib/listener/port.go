// Package listener handles a connection to a client port or a peer port before its protocol is known: it detects TLS
// and the protocol, limits connections in total and for each address, and refuses those beyond the limits.
// One listener serves clients with and without TLS, and both HTTP/1 and HTTP/2. gRPC is told apart
// from other HTTP/2 requests later, request by request, in package grpcserver.
//
// A connection passes these stages:
//
//	slot       It takes one of the Slots and counts for its client's address (P4).
//	pending    It waits until the client has sent enough to detect the protocol (P2, P3).
//	TLS        If the first byte starts a TLS handshake, the port performs that handshake.
//	protocol   ALPN selects it. Without ALPN, a client that starts with "PRI " speaks HTTP/2, and all
//	           others speak HTTP/1. On a peer port the first byte tells a member from an HTTP/1 client.
//	branch     The listener for that protocol returns it as a Conn, which replays the bytes read so far.
//
// Invariants:
//
//	P1  Accepting never waits for a client to send something: each connection has its own goroutine
//	    until a branch has returned it.
//	P2  Connections whose protocol is unknown are in pendingConns, which limits them in total and for each
//	    address (L1 to L3 in pending.go). So silent clients cannot keep others out.
//	P3  A connection whose protocol is unknown after HandshakeTimeout, which includes the TLS handshake,
//	    is closed.
//	P4  Each open connection has a slot; accepting waits until one closes. One address may have three
//	    quarters of them. Further connections from it are refused with a sentence in their own protocol.
//	P5  When Run has returned, every goroutine that it started has ended, and every connection that no
//	    branch has returned is closed.
//
// Use: call New with a listener, serve the listeners HTTP1 and HTTP2, and call Run, which works
// until Close. FromContext finds the connection of a call. ReleaseOnClose releases a resource of a
// response when the connection ends. Limiter limits what else clients hold open, such as streams.
// Early serves HTTP/1 on the same listener while the member starts.
package listener

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/tlsjoin"
)

// Options are the settings of a Port.
type Options struct {
	Log   *zap.Logger
	TLS   *tls.Config // must offer h2 and http/1.1 by ALPN; nil if no client speaks TLS
	Plain bool        // clients may connect without TLS
	Mixed bool        // HTTP/2 clients that also offered HTTP/1 by ALPN go to the listener Mixed

	Secured func(*tls.Conn)                // called after each TLS handshake; may be nil
	Refused func(from net.Addr, err error) // called after each one that has failed; may be nil

	Slots         *Slots // limits open connections; nil for no limit
	MaxHandshakes int    // limit of connections whose protocol is unknown; 0 for none

	// RefuseHTTP2 tells an HTTP/2 client why its connection is refused. It is required with
	// Slots. The port closes conn afterwards.
	RefuseHTTP2 func(conn io.ReadWriter, words string)

	Peers *Peers // nil for a client port

	Kind int // returned by Conn.Kind; the port does not use it
}

// Peers are the settings of a peer port. Its connections are those of members, and HTTP/1. Members must be able to
// connect during a flood of other connections, so such a port never waits for room among its pending ones (L4).
type Peers struct {
	Context context.Context // ends the TLS handshakes, which may wait for DNS
	First   byte            // of a member's connection, above TLS
	Timeout time.Duration   // in place of HandshakeTimeout
	// Identify reads the greeting of a member while conn is still pending. serve takes conn over and must not block.
	// conn is the accepted connection, or a *tls.Conn over it.
	Identify func(conn net.Conn, greeting io.Reader) (serve func(), err error)
	// Rejected gets the reason for each connection that is closed before it is served.
	Rejected func(from net.Addr, err error)
}

// Port sorts the connections of one listener by protocol.
type Port struct {
	base  net.Listener
	o     Options
	http1 *branch
	http2 *branch
	mixed *branch // HTTP/2 clients that also offered HTTP/1; equals http2 unless Options.Mixed is set

	detectTimeout time.Duration
	handshakes    context.Context
	pending       *pendingConns
	*Slots
	rejections RejectionLog

	done chan struct{} // closed when the port stops
	stop sync.Once
	work sync.WaitGroup
}

// Slots counts the connections of one or more ports. A port takes a slot before it waits for the next connection.
type Slots struct {
	slots         chan struct{} // a token for each open connection
	maxPerAddress int           // how many slots one address may have

	mu struct {
		sync.Mutex
		open map[netip.Addr]int // number of open connections by address
	}
}

// NewSlots returns room for n connections.
func NewSlots(n int) *Slots {
	s := &Slots{slots: make(chan struct{}, n), maxPerAddress: max(1, n/4*3)}
	s.mu.open = map[netip.Addr]int{}
	return s
}

// HandshakeTimeout is how long detecting the protocol of a connection may take, including the TLS handshake.
const HandshakeTimeout = 10 * time.Second

// New returns a port over base. It accepts connections while Run runs. One address may have three quarters of each
// limit. A peer port has no such share for handshakes and evicts at once, so that members can connect during a flood.
func New(base net.Listener, o Options) *Port {
	o.MaxHandshakes = cmp.Or(o.MaxHandshakes, math.MaxInt32)
	p := &Port{
		base:          base,
		o:             o,
		rejections:    RejectionLog{Period: time.Second},
		detectTimeout: HandshakeTimeout,
		handshakes:    context.Background(),
		pending:       newPendingConns(o.MaxHandshakes, max(1, o.MaxHandshakes/4*3), runtime.GOMAXPROCS(0)),
		Slots:         cmp.Or(o.Slots, NewSlots(math.MaxInt32)),
		done:          make(chan struct{}),
	}
	p.http1, p.http2 = p.newBranch(), p.newBranch()
	p.mixed = p.http2
	if o.Peers != nil {
		p.pending = newPendingConns(o.MaxHandshakes, o.MaxHandshakes, o.MaxHandshakes)
		p.pending.evictAtOnce, p.detectTimeout, p.handshakes = true, o.Peers.Timeout, o.Peers.Context
	}
	if o.Mixed {
		p.o.TLS, p.mixed = recordALPN(o.TLS), p.newBranch()
	}
	return p
}

// HTTP1 returns the listener of the HTTP/1 connections.
func (p *Port) HTTP1() net.Listener { return p.http1 }

// HTTP2 returns the listener of the HTTP/2 connections, which carry gRPC and other requests.
func (p *Port) HTTP2() net.Listener { return p.http2 }

// Mixed returns the listener of the HTTP/2 connections whose clients also offered HTTP/1 by ALPN.
// It equals HTTP2 unless Options.Mixed is set.
func (p *Port) Mixed() net.Listener { return p.mixed }

// Run accepts connections until the listener fails or Close is called. It returns nil after Close. If the listener
// was closed instead, the connections that it has accepted still reach their branches.
func (p *Port) Run() error {
	defer p.work.Wait()
	defer p.Close()
	for {
		select {
		case p.slots <- struct{}{}:
		case <-p.done:
			return nil
		}
		accepted, err := Accept(p.base, p.done)
		if err != nil {
			<-p.slots
			select {
			case <-p.done:
				return nil
			default:
			}
			if errors.Is(err, net.ErrClosed) {
				p.work.Wait()
			}
			return err
		}
		withinLimit := p.acquire(addressOf(accepted.RemoteAddr()))
		w := &rawConn{Conn: tlsjoin.Conn{Conn: accepted}, pending: p.pending}
		conn := &Conn{id: lastConnID.Add(1), Conn: w, raw: w, port: p}
		g := p.pending.add(accepted, p.done)
		if g == nil {
			_ = conn.Close()
			return nil
		}
		p.work.Go(func() { p.dispatch(conn, g, withinLimit) })
	}
}

// acquire counts a connection for its address, and reports whether the address is within its share.
func (p *Port) acquire(from netip.Addr) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.open[from]++
	return !from.IsValid() || p.mu.open[from] <= p.maxPerAddress
}

// release undoes acquire and frees the slot.
func (p *Port) release(from netip.Addr) {
	p.mu.Lock()
	if p.mu.open[from]--; p.mu.open[from] == 0 {
		delete(p.mu.open, from)
	}
	p.mu.Unlock()
	<-p.slots
}

// Close stops accepting, closes the pending connections, and ends the branches. Connections
// that a branch has returned stay open.
func (p *Port) Close() {
	p.stop.Do(func() {
		close(p.done)
		_ = p.base.Close()
		p.pending.close()
	})
}

// Accept returns the next connection of l. Until done is closed, it tries again after an error that may pass soon, for
// example when file descriptors have run out.
func Accept(l net.Listener, done <-chan struct{}) (net.Conn, error) {
	for {
		conn, err := l.Accept()
		var t interface{ Temporary() bool }
		if !errors.As(err, &t) || !t.Temporary() {
			return conn, err
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-done:
			return nil, err
		}
	}
}
