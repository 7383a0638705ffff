package listener

import (
	"container/list"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"holdfast/internal/lib/wakeup"
)

// pendingConns holds the connections whose protocol is unknown: their TLS handshake is unfinished,
// or their first bytes have not arrived.
//
//	L1  It never holds more than maxConns connections, nor more than maxPerAddress from one address.
//	L2  When it is full and another connection arrives, it evicts the connection whose client has kept
//	    the member waiting longest, if that wait exceeds evictTimeout. A connection that waits
//	    for the member is never evicted. So honest clients that arrive all at once only queue.
//	L3  Clients can cause the work of a handshake cheaply. So at most as many handshakes are computed at
//	    a time as there are processors. The others queue, and calls in progress keep their processor time.
//	L4  With evictAtOnce, a full list does not wait as in L2. It evicts the connection that has waited longest among
//	    those of the address with the most connections.
type pendingConns struct {
	maxConns, maxPerAddress int
	evictAtOnce             bool
	workers                 chan struct{} // a token for each handshake that is being computed

	removed chan struct{} // signals that a connection was removed; capacity 1

	mu struct {
		sync.Mutex
		closed       bool
		evictTimeout time.Duration
		count        int
		byAddress    map[netip.Addr]int // number of connections by address
		waiting      list.List          // *pendingConn: the connections that wait for their client, longest first
	}
}

// pendingConn is a connection in pendingConns.
type pendingConn struct {
	conn net.Conn   // the connection below TLS, which closes without blocking
	from netip.Addr // invalid for a client without an IP address

	// The lock of pendingConns guards the fields below.
	answered bool          // its client got an answer in the handshake
	since    time.Time     // start of the current wait
	entry    *list.Element // in waiting, except while the handshake is computed or queued for that
	removed  bool          // it has left or was evicted
}

// Limits of evictTimeout: how long a client may keep the member waiting while other connections
// want its place. A client that has been answered in its handshake gets at least answeredEvictTimeout.
// Each eviction halves the timeout; each detected protocol raises it by a quarter.
// Honest clients that arrive all at once slow each other down, and so hardly any of them is
// evicted. Large numbers of silent clients are evicted soon.
const (
	minEvictTimeout      = 20 * time.Millisecond
	answeredEvictTimeout = 500 * time.Millisecond
	maxEvictTimeout      = 2 * time.Second
)

func newPendingConns(maxConns, maxPerAddress, workers int) *pendingConns {
	l := &pendingConns{maxConns: maxConns, maxPerAddress: maxPerAddress, workers: make(chan struct{}, workers), removed: make(chan struct{}, 1)}
	l.mu.evictTimeout = maxEvictTimeout
	l.mu.byAddress = map[netip.Addr]int{}
	return l
}

// add admits conn, the connection below TLS, to those whose protocol is not known yet. While they are at their limit,
// it waits for one to leave or to become old enough to evict. It returns nil if done or l is closed first.
func (l *pendingConns) add(conn net.Conn, done <-chan struct{}) *pendingConn {
	g := &pendingConn{conn: conn, from: addressOf(conn.RemoteAddr())}
	for {
		in, open := l.tryAdd(g)
		if in {
			return g
		}
		if !open {
			return nil
		}
		select {
		case <-l.removed:
		case <-time.After(minEvictTimeout):
		case <-done:
			return nil
		}
	}
}

// tryAdd adds a connection if the limits in all and for its address allow it, evicting another if it can. in
// reports whether it was added; open is false after the list was closed.
func (l *pendingConns) tryAdd(g *pendingConn) (in, open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		return false, false
	}
	now := time.Now()
	if g.from.IsValid() && l.mu.byAddress[g.from] >= l.maxPerAddress && !l.evict(now, g.from) {
		return false, true
	}
	if l.evictAtOnce && l.mu.count >= l.maxConns {
		l.evict(now, l.busiest())
	}
	if l.mu.count >= l.maxConns && !l.evict(now, netip.Addr{}) {
		return false, true
	}
	l.mu.count++
	l.mu.byAddress[g.from]++
	g.since = now
	g.entry = l.mu.waiting.PushBack(g)
	return true, true
}

// busiest returns the address with the most connections.
func (l *pendingConns) busiest() netip.Addr {
	return slices.MaxFunc(slices.Collect(maps.Keys(l.mu.byAddress)), func(a, b netip.Addr) int { return l.mu.byAddress[a] - l.mu.byAddress[b] })
}

// evict closes the connection whose client has kept the member waiting longest, if that exceeds its timeout or
// l.evictAtOnce is set, and reports whether it has. If of is valid, only that address counts. Each eviction halves the
// timeout, so that a flood of silent clients is cleared quickly.
func (l *pendingConns) evict(now time.Time, of netip.Addr) bool {
	for e := l.mu.waiting.Front(); e != nil; e = e.Next() {
		g := e.Value.(*pendingConn)
		if of.IsValid() && g.from != of || !l.evictAtOnce && now.Sub(g.since) < l.evictTimeout(g) {
			continue
		}
		l.removeLocked(g)
		l.mu.evictTimeout = max(l.mu.evictTimeout/2, minEvictTimeout)
		_ = g.conn.Close() // the goroutine that reads it gets an error and returns
		return true
	}
	return false
}

// evictTimeout is how long g may keep the member waiting while other connections want its place.
func (l *pendingConns) evictTimeout(g *pendingConn) time.Duration {
	if g.answered {
		return max(l.mu.evictTimeout, answeredEvictTimeout)
	}
	return l.mu.evictTimeout
}

// removeLocked removes g from the counts.
func (l *pendingConns) removeLocked(g *pendingConn) {
	if g.removed {
		return
	}
	g.removed = true
	l.mu.waiting.Remove(g.entry) // does nothing if it is not in the list
	l.mu.count--
	if l.mu.byAddress[g.from]--; l.mu.byAddress[g.from] == 0 {
		delete(l.mu.byAddress, g.from)
	}
}

// remove takes g off the connections of unknown protocol, and reports whether it had been evicted before. decided says
// that its protocol was detected; that is a sign of honest clients, so the others get a quarter more time.
func (l *pendingConns) remove(g *pendingConn, decided bool) (evicted bool) {
	l.mu.Lock()
	evicted = g.removed
	if decided {
		l.mu.evictTimeout = min(l.mu.evictTimeout+l.mu.evictTimeout/4, maxEvictTimeout)
	}
	l.removeLocked(g)
	l.mu.Unlock()
	wakeup.Signal(l.removed)
	return evicted
}

// markAnswered records that the member has answered g's client in the handshake. Such an answer costs the
// member more than it costs the client.
func (l *pendingConns) markAnswered(g *pendingConn) {
	l.mu.Lock()
	g.answered = true
	l.mu.Unlock()
}

// acquireWorker is called when g's client has sent something. It returns when the handshake may use a processor.
func (l *pendingConns) acquireWorker(g *pendingConn) {
	l.mu.Lock()
	l.mu.waiting.Remove(g.entry) // does nothing if it is not in the list
	l.mu.Unlock()
	l.workers <- struct{}{}
}

// releaseWorker gives back the token that lets g's TLS handshake compute. The member now waits for the client, so g may
// be evicted again.
func (l *pendingConns) releaseWorker(g *pendingConn) {
	<-l.workers
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.closed {
		_ = g.conn.Close()
		return
	}
	if !g.removed {
		g.since = time.Now()
		g.entry = l.mu.waiting.PushBack(g)
	}
}

// close evicts all connections and admits no more.
func (l *pendingConns) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.closed = true
	for e := l.mu.waiting.Front(); e != nil; e = e.Next() {
		_ = e.Value.(*pendingConn).conn.Close()
	}
}

// addressOf returns the IP address of a client, and only the first 64 bits of an IPv6 address, since one client may own
// all addresses that share them. It is invalid for a client without an IP address.
func addressOf(client net.Addr) netip.Addr {
	tcp, ok := client.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	a := tcp.AddrPort().Addr().Unmap()
	if a.Is6() {
		return netip.PrefixFrom(a, 64).Masked().Addr()
	}
	return a
}
