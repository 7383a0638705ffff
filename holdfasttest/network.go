package holdfasttest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
)

// network has the ports of a cluster, and the connections between its members. It keeps a port open while its member is
// stopped, so that no other test can take it.
type network struct {
	mu        sync.Mutex
	listeners map[string]*listener  // by address; closed while the member is stopped
	links     map[string][]net.Conn // by the peer addresses of both ends
	isolated  map[string]bool       // by peer address
}

func newNetwork() *network {
	return &network{listeners: map[string]*listener{}, links: map[string][]net.Conn{}, isolated: map[string]bool{}}
}

// reserve opens a free port until the test ends, and returns its address.
func (n *network) reserve(t TB) string {
	t.Helper()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, "open a port", err)
	t.Cleanup(func() { _ = port.Close() })
	address, stopped := port.Addr().String(), newListener(port.Addr())
	stopped.close()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[address] = stopped
	go func() {
		for conn, err := port.Accept(); err == nil; conn, err = port.Accept() {
			n.mu.Lock()
			l := n.listeners[address]
			n.mu.Unlock()
			select {
			case l.conns <- conn:
			case <-l.closed:
				_ = conn.Close()
			}
		}
	}()
	return address
}

// listen gives a reserved port to a member that starts.
func (n *network) listen(_, address string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	before := n.listeners[address]
	if before == nil {
		return nil, fmt.Errorf("%s is not a port of this test: the flags must not set URLs", address)
	}
	n.listeners[address] = newListener(before.address)
	return n.listeners[address], nil
}

// dialer returns the function with which the member at a peer address connects to the others.
func (n *network) dialer(from string) func(ctx context.Context, kind, to string) (net.Conn, error) {
	return func(ctx context.Context, kind, to string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, kind, to)
		if err != nil {
			return nil, err
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.isolated[from] || n.isolated[to] {
			return nil, errors.Join(errors.New("the test has cut this link"), conn.Close())
		}
		n.links[from], n.links[to] = append(n.links[from], conn), append(n.links[to], conn)
		return conn, nil
	}
}

func (n *network) setIsolated(peer string, isolated bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.isolated[peer] = isolated; isolated {
		for _, conn := range n.links[peer] {
			_ = conn.Close()
		}
		delete(n.links, peer)
	}
}

// listener is a reserved port during one run of its member.
type listener struct {
	address net.Addr
	conns   chan net.Conn
	closed  <-chan struct{}
	close   func()
}

func newListener(address net.Addr) *listener {
	open, cancel := context.WithCancel(context.Background())
	return &listener{address, make(chan net.Conn), open.Done(), cancel}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Addr() net.Addr { return l.address }

func (l *listener) Close() error {
	l.close()
	return nil
}
