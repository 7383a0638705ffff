// Package tcpproxy forwards client connections to the members of a cluster, like etcd's command "gateway start". It
// forwards bytes without decoding them, so TLS is between the client and the member.
//
// Invariants:
//
//	G1  A connection goes to an endpoint with the lowest priority number among the active ones.
//	    The choice follows the weights if there are any (RFC 2782), and is round robin otherwise.
//	    An endpoint that cannot be dialled gets no connections until a later attempt succeeds.
//	G2  When one side has closed its direction, the other side is told and may still answer. When
//	    both directions are closed, or one fails, both connections are closed. No resources
//	    remain.
//
// Use:
//
//	p := tcpproxy.New(targets, time.Minute, logger)
//	err := p.Serve(ctx, listener)
package tcpproxy

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/listener"
	"holdfast/internal/lib/throttle"
)

// Target is an endpoint for connections.
type Target struct {
	Address          string // host:port
	Priority, Weight uint16 // as in an SRV record; both 0 for endpoints from the flags
}

// dialTimeout is how long an endpoint may take to accept a connection.
const dialTimeout = 5 * time.Second

// Proxy forwards connections.
type Proxy struct {
	retryDelay time.Duration
	logger     *zap.Logger

	mu      sync.Mutex
	remotes []*remote
	next    int
}

type remote struct {
	Target
	inactive atomic.Bool
}

// New returns a proxy for the targets. An endpoint that fails gets no connections until it is reached again, which is
// tried every retryDelay.
func New(targets []Target, retryDelay time.Duration, logger *zap.Logger) *Proxy {
	p := &Proxy{retryDelay: retryDelay, logger: logger}
	for _, t := range targets {
		p.remotes = append(p.remotes, &remote{Target: t})
	}
	return p
}

// Serve accepts connections until ctx ends or the listener fails. Then it closes the listener and
// all connections, and waits for them.
func (p *Proxy) Serve(ctx context.Context, l net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	group.Go(func() { p.reactivate(ctx) })
	for {
		conn, err := listener.Accept(l, ctx.Done())
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		default:
			group.Go(func() { p.forward(ctx, conn) })
		}
	}
}

// forward copies both directions between a client and an endpoint, until both have ended, one fails, or ctx ends.
func (p *Proxy) forward(ctx context.Context, in net.Conn) {
	defer func() { _ = in.Close() }()
	out := p.dial(ctx)
	if out == nil {
		p.logger.Warn("no endpoint accepts connections; a client was disconnected", zap.Stringer("client", in.RemoteAddr()))
		return
	}
	defer func() { _ = out.Close() }()
	defer context.AfterFunc(ctx, func() {
		_ = in.Close()
		_ = out.Close()
	})()
	var group sync.WaitGroup
	group.Go(func() { copyHalf(in, out) })
	copyHalf(out, in)
	group.Wait()
}

// copyHalf copies one direction, and then closes it at the receiver. After an error it closes both connections.
func copyHalf(to, from net.Conn) {
	if _, err := io.Copy(to, from); err != nil {
		_ = from.Close()
		_ = to.Close()
		return
	}
	if half, ok := to.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
}

// dial returns a connection to an endpoint, or nil if none accepts it.
func (p *Proxy) dial(ctx context.Context) net.Conn {
	for {
		r := p.pick()
		if r == nil || ctx.Err() != nil {
			return nil
		}
		conn, err := dialer.DialContext(ctx, "tcp", r.Address)
		if err == nil {
			return conn
		}
		r.inactive.Store(true)
		p.logger.Warn("deactivated endpoint", zap.String("address", r.Address), zap.Duration("interval", p.retryDelay), zap.Error(err))
	}
}

var dialer = net.Dialer{Timeout: dialTimeout}

// pick chooses among the active endpoints with the lowest priority number, by weight or else in turn. Nil means none.
func (p *Proxy) pick() *remote {
	p.mu.Lock()
	defer p.mu.Unlock()
	var best []*remote
	for _, r := range p.remotes {
		switch {
		case r.inactive.Load() || len(best) > 0 && r.Priority > best[0].Priority:
			continue
		case len(best) > 0 && r.Priority < best[0].Priority:
			best = nil
		}
		best = append(best, r)
	}
	switch {
	case len(best) == 0:
		return nil
	case !slices.ContainsFunc(best, func(r *remote) bool { return r.Weight > 0 }):
		p.next++
		return best[p.next%len(best)]
	}
	// An endpoint without a weight gets a small share beside those with one.
	chance := func(r *remote) int { return max(int(r.Weight)*100, 1) }
	total := 0
	for _, r := range best {
		total += chance(r)
	}
	at := rand.IntN(total)
	for _, r := range best {
		if at -= chance(r); at < 0 {
			return r
		}
	}
	return best[len(best)-1]
}

// reactivate tries to dial the inactive endpoints at each interval until ctx ends.
func (p *Proxy) reactivate(ctx context.Context) {
	for throttle.Sleep(ctx, p.retryDelay) {
		inactive := slices.DeleteFunc(slices.Clone(p.remotes), func(r *remote) bool { return !r.inactive.Load() })
		for _, r := range inactive {
			conn, err := dialer.DialContext(ctx, "tcp", r.Address)
			if err != nil {
				p.logger.Warn("failed to activate endpoint (stay inactive for another interval)", zap.String("address", r.Address), zap.Duration("interval", p.retryDelay), zap.Error(err))
				continue
			}
			_ = conn.Close()
			r.inactive.Store(false)
			p.logger.Info("activated", zap.String("address", r.Address))
		}
	}
}
