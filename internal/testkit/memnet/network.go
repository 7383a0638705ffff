// Package memnet is a network of TCP-like connections in memory. It waits only for channels,
// conditions and timers, so it works in the virtual time of testing/synctest. It imports nothing of
// the product, so the tests of any package can use it.
//
// Its fault model, for the link from one host to another:
//
//	K1  Bytes arrive in order, after the delay of the link. A writer blocks while bufferBytes are unread.
//	K2  A cut link holds back bytes and the end of a connection until it is healed, as TCP sends lost
//	    packets again. The other direction goes on. A new connection needs both directions.
//	K3  A reset ends a connection at both ends at once, and its unread bytes are lost.
//	K4  A connection to an address without a listener, or over a link that refuses, fails with ECONNREFUSED.
//
// Use: Virtual runs a test in virtual time with a network, which Of returns. Network.Host returns a
// host by its name. A program gets its Listen and Dial in place of those of package net. All hosts
// have the address 127.0.0.1 and differ by their ports, so that the same settings and certificates
// work on the loopback interface.
package memnet

import (
	"context"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// DefaultDelay is the delay of a new link. It is not zero, because virtual time would stand still
// while a client sends requests in a loop.
const DefaultDelay = time.Millisecond

func defaultDelay() time.Duration { return DefaultDelay }

// Network connects hosts. Its methods may be called from any goroutine.
type Network struct {
	mu        sync.Mutex // guards all state of the network, its links and its connections
	hosts     map[string]*Host
	links     map[[2]*Host]*link
	listeners map[string]*listener // by address
	owners    map[string]*Host     // the host that has reserved an address, or listened there last
	conns     map[*conn]bool       // the dialing ends of connections with an open end
	lastPort  int
	healed    chan struct{} // closed and replaced when a link is healed
}

// link is the state of the way from one host to another.
type link struct {
	delay        func() time.Duration
	cut, refuses bool
	mtu, rate    int // 0 means no limit
}

// Host is a machine in a network.
type Host struct {
	// IP is the source address of the connections that the host opens. Set it before the first one.
	IP net.IP

	network *Network
}

// New returns a network without hosts.
func New() *Network {
	return &Network{hosts: map[string]*Host{}, links: map[[2]*Host]*link{}, listeners: map[string]*listener{},
		owners: map[string]*Host{}, conns: map[*conn]bool{}, lastPort: 20_000, healed: make(chan struct{})}
}

// Host returns the host with this name, and adds it if it is new.
func (n *Network) Host(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hosts[name] == nil {
		n.hosts[name] = &Host{IP: net.IPv4(127, 0, 0, 1), network: n}
	}
	return n.hosts[name]
}

// link returns the link between two hosts. The caller holds mu.
func (n *Network) link(from, to *Host) *link {
	key := [2]*Host{from, to}
	if n.links[key] == nil {
		n.links[key] = &link{delay: defaultDelay}
	}
	return n.links[key]
}

// Cut holds back all that one host sends to another (K2).
func (n *Network) Cut(from, to *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).cut = true
}

// Delay sets how long bytes take from one host to another.
func (n *Network) Delay(from, to *Host, d time.Duration) {
	n.DelayUnevenly(from, to, func() time.Duration { return d })
}

// DelayUnevenly is like Delay, and calls draw for each write. A late write holds back those behind it (K1).
func (n *Network) DelayUnevenly(from, to *Host, draw func() time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).delay = draw
}

// LoseLarge holds back each write of more than mtu bytes from one host to another, and all that follows it on its connection.
func (n *Network) LoseLarge(from, to *Host, mtu int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).mtu = mtu
}

// Throttle limits the bytes a second on each connection from one host to another.
func (n *Network) Throttle(from, to *Host, rate int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(from, to).rate = rate
}

// Reset resets the connections that one host has opened to another (K3). It may open new ones.
func (n *Network) Reset(from, to *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.host == from && c.peer.host == to {
			c.reset()
		}
	}
}

// Refuse is like Reset, and also refuses new connections, as a firewall that rejects them does (K4).
func (n *Network) Refuse(from, to *Host) {
	n.mu.Lock()
	n.link(from, to).refuses = true
	n.mu.Unlock()
	n.Reset(from, to)
}

// Heal ends Cut, Delay, LoseLarge, Throttle and Refuse from one host to another.
func (n *Network) Heal(from, to *Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	*n.link(from, to) = link{delay: defaultDelay}
	n.resume()
}

// HealAll heals all links.
func (n *Network) HealAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range n.links {
		*l = link{delay: defaultDelay}
	}
	n.resume()
}

// resume sends what healed links have held back. The caller holds mu.
func (n *Network) resume() {
	for c := range n.conns {
		c.release()
		c.peer.release()
	}
	close(n.healed)
	n.healed = make(chan struct{})
}

// FreeAddress returns an address of the host that no other call returns.
func (h *Host) FreeAddress() string {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	address := n.freePort(h.IP).String()
	n.owners[address] = h
	return address
}

func (n *Network) freePort(ip net.IP) *net.TCPAddr {
	n.lastPort++
	return &net.TCPAddr{IP: ip, Port: n.lastPort}
}

// parse returns the TCP address for a host and port. The only name that resolves is localhost.
func parse(network, address string) (*net.TCPAddr, error) {
	if network != "tcp" {
		return nil, net.UnknownNetworkError(network)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	a := &net.TCPAddr{IP: net.ParseIP(host)}
	switch {
	case host == "localhost":
		a.IP = net.IPv4(127, 0, 0, 1)
	case host == "" || a.IP.IsUnspecified():
		a.IP = net.IPv4zero
	case a.IP == nil:
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	a.Port, err = strconv.Atoi(port)
	return a, err
}

// Listen opens an address. With port 0 it chooses a port.
func (h *Host) Listen(network, address string) (net.Listener, error) {
	a, err := parse(network, address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if a.Port == 0 {
		a = n.freePort(a.IP)
	}
	if n.listeners[a.String()] != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Addr: a, Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}
	}
	l := &listener{host: h, address: a, changed: sync.NewCond(&n.mu)}
	n.listeners[a.String()], n.owners[a.String()] = l, h
	return l, nil
}

// Dial opens a connection. It takes one round trip, and waits while the link is cut in a direction.
func (h *Host) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	a, err := parse(network, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	n := h.network
	for waited := false; ; {
		n.mu.Lock()
		l, owner := n.find(a)
		there, back, healed := n.link(h, owner), n.link(owner, h), n.healed
		var answered <-chan time.Time
		switch {
		case there.cut || back.cut:
			waited = false
		case !waited:
			answered = time.After(there.delay() + back.delay())
		case l == nil || there.refuses:
			n.mu.Unlock()
			return nil, &net.OpError{Op: "dial", Net: network, Addr: a, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
		default:
			defer n.mu.Unlock()
			return l.connect(h, a), nil
		}
		n.mu.Unlock()
		select {
		case <-answered:
			waited = true
		case <-healed:
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: network, Addr: a, Err: ctx.Err()}
		}
	}
}

// find returns the listener and the host of an address. Each is nil if there is none. The caller holds mu.
func (n *Network) find(a *net.TCPAddr) (*listener, *Host) {
	everywhere := &net.TCPAddr{IP: net.IPv4zero, Port: a.Port}
	for _, address := range []string{a.String(), everywhere.String()} {
		if l := n.listeners[address]; l != nil {
			return l, l.host
		}
	}
	return nil, n.owners[a.String()]
}

type listener struct {
	host    *Host
	address *net.TCPAddr
	changed *sync.Cond
	backlog []*conn
	closed  bool
}

// connect makes a connection to l, and returns the dialing end. The caller holds mu.
func (l *listener) connect(from *Host, to *net.TCPAddr) *conn {
	n := from.network
	changed := sync.NewCond(&n.mu)
	dialing := &conn{host: from, address: n.freePort(from.IP), link: n.link(from, l.host), changed: changed}
	accepted := &conn{host: l.host, address: to, link: n.link(l.host, from), changed: changed, peer: dialing}
	dialing.peer = accepted
	n.conns[dialing] = true
	l.backlog = append(l.backlog, accepted)
	l.changed.Broadcast()
	return dialing
}

func (l *listener) Accept() (net.Conn, error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.address, Err: net.ErrClosed}
		}
		l.changed.Wait()
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	if l.closed {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.address, Err: net.ErrClosed}
	}
	for _, c := range l.backlog {
		c.reset()
	}
	l.closed, l.backlog = true, nil
	delete(l.host.network.listeners, l.address.String())
	l.changed.Broadcast()
	return nil
}

func (l *listener) Addr() net.Addr { return l.address }
