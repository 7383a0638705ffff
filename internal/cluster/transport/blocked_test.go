package transport

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/internal/testkit/memnet"
)

// firewall silently drops what a member sends on the connections that it has opened.
type firewall struct {
	dialTime  time.Duration
	forgotten atomic.Bool // it drops the connections that were open then
	closed    atomic.Bool // it drops new connections
}

// install is the option that puts a member behind the firewall.
func (f *firewall) install(c *Config, _ *member) {
	c.Limits = Limits{} // the defaults
	dial := c.Dial
	c.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if f.closed.Load() {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		time.Sleep(f.dialTime)
		conn, err := dial(ctx, network, address)
		if err != nil || f.forgotten.Load() {
			return conn, err
		}
		return filteredConn{conn, f}, nil
	}
}

type filteredConn struct {
	net.Conn
	firewall *firewall
}

func (c filteredConn) Write(b []byte) (int, error) {
	if c.firewall.forgotten.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// A connection whose packets are dropped is replaced about 6 s after its last answer. A follower has no leader
// meanwhile, and a lease of 10 s has little more than that left when its renewal is due.
func TestSilentConnectionIsReplaced(t *testing.T) {
	for _, c := range []struct {
		name     string
		closed   bool
		dialTime time.Duration
		within   time.Duration
	}{
		{"the peer's port is blocked", true, 0, 6250 * time.Millisecond},
		{"only the connection is lost", false, 0, 6050 * time.Millisecond},
		{"all connections are lost, and dials are slow", false, 400 * time.Millisecond, 6450 * time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			memnet.Virtual(t, func(t *testing.T) {
				own, peers := &firewall{dialTime: c.dialTime}, &firewall{dialTime: c.dialTime}
				a, b := start(t, 1, own.install), start(t, 2, peers.install)
				acquaint(a, b)
				time.Sleep(10500 * time.Millisecond)
				p := a.Transport.peer(2)
				lastAnswer := func() time.Time {
					p.mu.Lock()
					defer p.mu.Unlock()
					return p.mu.heard
				}
				before := lastAnswer()
				own.closed.Store(c.closed)
				own.forgotten.Store(true)
				if c.dialTime > 0 {
					peers.forgotten.Store(true)
					peers.closed.Store(true) // so no reverse connection comes
				}

				eventually(t, "the peer answers again", func() bool { return lastAnswer().After(before) })
				if took := lastAnswer().Sub(before); took > c.within || took < a.limits.DeadAfter {
					t.Errorf("the next answer came after %v", took)
				}
				if reverse := a.UsesReverseConns(2); reverse != c.closed {
					t.Errorf("it uses reverse connections: %t", reverse)
				}
			})
		})
	}
}
