package listener

import (
	"context"
	"net/netip"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// Limiter limits how many resources of one kind, such as streams, clients hold open. Each takes memory until
// its client closes it. One address may hold at most three quarters of the total.
type Limiter struct {
	what, advice         string // such as "streams"; and what a client with too many may do
	limit, maxPerAddress int

	mu struct {
		sync.Mutex
		taken int
		of    map[netip.Addr]int
	}
}

// NewLimiter returns a Limiter for limit items. what names them in errors, in the plural. advice tells a
// client with too many what to do.
func NewLimiter(what, advice string, limit int) *Limiter {
	p := &Limiter{what: what, advice: advice, limit: limit, maxPerAddress: max(1, limit/4*3)}
	p.mu.of = map[netip.Addr]int{}
	return p
}

// Acquire counts one item for the client of the call of ctx. If it succeeds, the caller must call
// release once, when the call is over. The error is a gRPC status.
func (p *Limiter) Acquire(ctx context.Context) (release func(), err error) {
	from := CallerAddress(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.taken >= p.limit {
		return nil, status.Errorf(codes.ResourceExhausted, "too many open %s: this member serves %d at a time; %s", p.what, p.limit, p.advice)
	}
	if from.IsValid() && p.mu.of[from] >= p.maxPerAddress {
		return nil, status.Errorf(codes.ResourceExhausted, "too many open %s from this address: one address may have %d of the %d "+
			"that this member serves; %s", p.what, p.maxPerAddress, p.limit, p.advice)
	}
	p.mu.taken++
	p.mu.of[from]++
	return func() { p.release(from) }, nil
}

func (p *Limiter) release(from netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.taken--
	if p.mu.of[from]--; p.mu.of[from] == 0 {
		delete(p.mu.of, from)
	}
}

// CallerAddress returns the IP address that a call comes from, for IPv6 its /64 network. It is
// invalid if there is none.
func CallerAddress(ctx context.Context) netip.Addr {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return netip.Addr{}
	}
	if a, ok := p.Addr.(peerAddress); ok {
		return addressOf(a.Addr)
	}
	return addressOf(p.Addr)
}

// RemoteAddress returns a name for the connection of a call.
func RemoteAddress(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		return p.Addr.String()
	}
	return ""
}
