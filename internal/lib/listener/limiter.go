package listener

import (
	"context"
	"net/netip"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"holdfast/internal/lib/share"
)

// Limiter limits how many resources of one kind, such as streams, clients hold open. Each takes memory until
// its client closes it. Package share has the part that one address and one connection may hold.
type Limiter struct {
	what, advice string // such as "streams"; and what a client with too many may do
	limit        int

	mu struct {
		sync.Mutex
		taken        int
		of           map[netip.Addr]int
		ofConnection map[uint64]int
	}
}

// NewLimiter returns a Limiter for limit items. what names them in errors, in the plural. advice tells a
// client with too many what to do.
func NewLimiter(what, advice string, limit int) *Limiter {
	p := &Limiter{what: what, advice: advice, limit: limit}
	p.mu.of, p.mu.ofConnection = map[netip.Addr]int{}, map[uint64]int{}
	return p
}

// Acquire counts one item for the client of the call of ctx. If it succeeds, the caller must call
// release once, when the call is over. The error is a gRPC status.
func (p *Limiter) Acquire(ctx context.Context) (release func(), err error) {
	from := CallerAddress(ctx)
	connection, _ := ConnectionOf(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	own := p.mu.ofConnection[connection] + 1
	if p.mu.taken >= share.Limit(p.limit, own) {
		return nil, status.Errorf(codes.ResourceExhausted, "too many open %s: this member serves %d at a time; %s", p.what, p.limit, p.advice)
	}
	if most := share.AddressLimit(p.limit, own); from.IsValid() && p.mu.of[from] >= most {
		return nil, status.Errorf(codes.ResourceExhausted, "too many open %s from this address: one address may have %d of the %d "+
			"that this member serves; %s", p.what, most, p.limit, p.advice)
	}
	p.mu.taken++
	p.mu.of[from]++
	p.mu.ofConnection[connection] = own
	return func() { p.release(from, connection) }, nil
}

func (p *Limiter) release(from netip.Addr, connection uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.taken--
	if p.mu.ofConnection[connection]--; p.mu.ofConnection[connection] == 0 {
		delete(p.mu.ofConnection, connection)
	}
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
