// Package requestmem limits the memory of the requests that a member is receiving or serving, whichever
// protocol carries them. A request counts with its bytes while it arrives, and with an estimate of
// its decoded form before it is decoded. That form can be a hundred times as large.
//
// Invariants:
//
//	R1  Large requests together take at most the budget. One address and one connection leave a part of it
//	    to the others: see package share.
//	R2  Small requests may use a reserve beyond the budget, so that large ones do not crowd them out.
//	    The smallest are never refused.
//	R3  Nothing waits: a request that does not fit is refused.
//
// Use:
//
//	claim := budget.Claim(address, connection)
//	defer claim.Close()
//	if err := claim.Grow(requestmem.ProtoBytes(descriptor, request)); err != nil { … }
package requestmem

import (
	"errors"
	"net/netip"
	"sync"
	"time"

	"holdfast/internal/lib/share"
)

// The sizes up to which a request counts as small (it may use the reserve) or tiny (never refused), and the minimum
// reserve.
const (
	smallBytes = 128 << 10
	TinyBytes  = 4 << 10
	minReserve = 16 << 20
)

// A request of more than TinyBytes has ArrivalTimeout to arrive completely. Otherwise a client that
// stops in the middle of one would keep its claim for ever.
const ArrivalTimeout = 2 * time.Minute

// The errors have etcd's texts, which clients compare.
var (
	ErrTooMany  = errors.New("etcdserver: too many requests")
	ErrTooLarge = errors.New("etcdserver: request is too large") // it would not fit even alone
)

// Budget is the memory for requests. Any goroutine may use it and its claims.
type Budget struct {
	limit int64

	mu           sync.Mutex
	used         int64
	byAddress    map[netip.Addr]int64
	byConnection map[uint64]int64
}

// NewBudget returns a budget of this many bytes.
func NewBudget(bytes int64) *Budget {
	return &Budget{limit: bytes, byAddress: map[netip.Addr]int64{}, byConnection: map[uint64]int64{}}
}

// Used returns the bytes of all claims.
func (b *Budget) Used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// Claim is the part of a budget that a request or a connection has. A nil Claim has no limit.
type Claim struct {
	// OnTimeout, if not nil, ends a request that has not arrived within ArrivalTimeout.
	OnTimeout func()

	b          *Budget
	from       netip.Addr
	connection uint64
	bytes      int64 // guarded by b.mu, like closed
	closed     bool
}

// Claim returns an empty claim of a client. Clients with an invalid address are limited only together.
func (b *Budget) Claim(from netip.Addr, connection uint64) *Claim {
	return &Claim{b: b, from: from, connection: connection}
}

// Grow adds n bytes to the claim of one request, or returns ErrTooMany or ErrTooLarge.
func (c *Claim) Grow(n int64) error {
	if c == nil {
		return nil
	}
	c.b.mu.Lock()
	defer c.b.mu.Unlock()
	err := c.check(n, c.bytes+n)
	if err == nil {
		c.add(n)
	}
	return err
}

// Check returns the error that Grow would return for n more bytes of a request that has whole bytes
// in the end. With Add, it serves a claim for several requests.
func (c *Claim) Check(n, whole int64) error {
	if c == nil || whole <= TinyBytes {
		return nil
	}
	c.b.mu.Lock()
	defer c.b.mu.Unlock()
	return c.check(n, whole)
}

// Add adds n bytes, which may be negative, without a check.
func (c *Claim) Add(n int64) {
	if c == nil || n == 0 {
		return
	}
	c.b.mu.Lock()
	defer c.b.mu.Unlock()
	c.add(n)
}

// Reset empties the claim, for the next request of a stream.
func (c *Claim) Reset() { c.empty(false) }

// Close empties the claim. It stays empty, even if another goroutine still uses it.
func (c *Claim) Close() { c.empty(true) }

func (c *Claim) empty(closing bool) {
	if c == nil {
		return
	}
	c.b.mu.Lock()
	defer c.b.mu.Unlock()
	c.add(-c.bytes)
	c.closed = c.closed || closing
}

// check returns an error unless n more bytes fit into the budget, for a request whose total size is whole. Tiny
// requests always fit. Small ones may use a reserve beyond the budget, so that large ones cannot crowd them out.
// The caller holds b.mu.
func (c *Claim) check(n, whole int64) error {
	limit := c.b.limit
	switch {
	case whole <= TinyBytes:
		return nil
	case whole <= smallBytes:
		limit += max(limit/4, minReserve)
	}
	own := c.b.byConnection[c.connection] + n
	totalLimit := share.Limit(limit, own)
	addressLimit := totalLimit
	if c.from.IsValid() {
		addressLimit = share.AddressLimit(limit, own)
	}
	switch {
	case whole > addressLimit:
		return ErrTooLarge
	case c.closed || c.b.used+n > totalLimit || c.b.byAddress[c.from]+n > addressLimit:
		return ErrTooMany
	}
	return nil
}

func (c *Claim) add(n int64) {
	if c.closed {
		return
	}
	c.bytes += n
	c.b.used += n
	if c.b.byConnection[c.connection] += n; c.b.byConnection[c.connection] == 0 {
		delete(c.b.byConnection, c.connection)
	}
	if c.b.byAddress[c.from] += n; c.b.byAddress[c.from] == 0 {
		delete(c.b.byAddress, c.from)
	}
}
