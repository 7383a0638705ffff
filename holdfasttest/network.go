package holdfasttest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"holdfast/internal/testkit/virtualtime"
)

// network has the ports of a cluster, and the connections of its members and clients. It keeps a port open while its
// member is stopped, so that no other test can take it.
//
// A fault applies to an end of connections. An end is an address of a member, or the name of a Client. A member opens
// its own connections from its peer address.
type network struct {
	sockets sockets

	mu        sync.Mutex
	listeners map[string]*listener  // by address; closed while the member is stopped
	links     map[string][]net.Conn // by end: the sockets that a fault of that end closes
	isolated  map[string]bool       // by end
	down      map[string]bool       // by end: its member has stopped or crashed
}

// sockets open the ports and connections of a network, on the loopback interface or in memory.
type sockets struct {
	listen func() (net.Listener, error) // at a free port
	dial   func(ctx context.Context, kind, address string) (net.Conn, error)
}

var errCut = errors.New("the test has cut this link")

func newNetwork(t TB) *network {
	s := sockets{
		listen: func() (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:0") },
		dial:   new(net.Dialer).DialContext,
	}
	if virtualtime.Active() {
		s = enterVirtualTime(t)
	}
	return &network{
		sockets:   s,
		listeners: map[string]*listener{},
		links:     map[string][]net.Conn{},
		isolated:  map[string]bool{},
		down:      map[string]bool{},
	}
}

// reserve opens a free port until the test ends, and returns its address.
func (n *network) reserve(t TB) string {
	t.Helper()
	port, err := n.sockets.listen()
	check(t, "open a port", err)
	t.Cleanup(func() { _ = port.Close() })
	address, stopped := port.Addr().String(), newListener(port.Addr())
	stopped.close()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[address] = stopped
	go func() {
		for conn, err := port.Accept(); err == nil; conn, err = port.Accept() {
			n.deliver(conn, address)
		}
	}()
	return address
}

// deliver gives a new connection to the member at an address, or closes it if the member does not run.
func (n *network) deliver(conn net.Conn, address string) {
	// A crash must also break the connections of programs that have not used dial.
	if err := n.admit(conn, address); err != nil {
		return
	}
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close()
	}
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

// dial opens a connection from an end to an address.
func (n *network) dial(ctx context.Context, from, kind, to string) (net.Conn, error) {
	n.mu.Lock()
	err := n.faultOf(from, to)
	n.mu.Unlock()
	if err != nil {
		return nil, err
	}
	conn, err := n.sockets.dial(ctx, kind, to)
	if err != nil {
		return nil, err
	}
	if err := n.admit(conn, from, to); err != nil {
		return nil, err
	}
	return conn, nil
}

// admit records a new socket for the faults of its ends. If one of them has a fault already, it closes the socket.
func (n *network) admit(conn net.Conn, ends ...string) error {
	// One lock covers the check and the record. So a concurrent fault is either seen here, or finds the socket.
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.faultOf(ends...); err != nil {
		_ = conn.Close()
		return err
	}
	for _, end := range ends {
		n.links[end] = append(n.links[end], conn)
	}
	return nil
}

// faultOf returns the error of a new connection with these ends, or nil. The caller holds mu.
func (n *network) faultOf(ends ...string) error {
	for _, end := range ends {
		if n.isolated[end] {
			return errCut
		}
	}
	for _, end := range ends {
		if n.down[end] {
			// The reserved port would accept the connection, but that of a dead process refuses it. By this
			// error the other members know that they need not wait for an election timeout.
			return &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
		}
	}
	return nil
}

func (n *network) isolate(end string)    { n.beginFault(n.isolated, end) }
func (n *network) reconnect(end string)  { n.endFault(n.isolated, end) }
func (n *network) crash(ends ...string)  { n.beginFault(n.down, ends...) }
func (n *network) revive(ends ...string) { n.endFault(n.down, ends...) }

// refuse refuses new connections to a member that has stopped. Clients can still read its last responses.
func (n *network) refuse(ends ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, end := range ends {
		n.down[end] = true
	}
}

// beginFault adds ends to the set of those with a fault, and breaks their connections.
func (n *network) beginFault(faulty map[string]bool, ends ...string) {
	var broken []*grpcConn
	n.mu.Lock()
	for _, end := range ends {
		faulty[end] = true
		for _, conn := range n.links[end] {
			if c, ok := conn.(*grpcConn); ok {
				conn, broken = c.Conn, append(broken, c)
			}
			_ = conn.Close()
		}
		delete(n.links, end)
	}
	n.mu.Unlock()
	// Until gRPC has noticed, it could send the test's next write over a broken connection, and clientv3 does not
	// retry a write. The wait is short, because gRPC always reads its connections.
	for _, c := range broken {
		select {
		case <-c.abandoned:
		case <-time.After(timeout):
		}
	}
}

func (n *network) endFault(faulty map[string]bool, ends ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, end := range ends {
		delete(faulty, end)
	}
}

// grpcConn is a connection of a gRPC client. It tells when gRPC has stopped using it.
type grpcConn struct {
	net.Conn
	abandoned <-chan struct{}
	abandon   func()
}

// dialGRPC is dial for a gRPC client. A fault waits until that client has closed the connection.
func (n *network) dialGRPC(ctx context.Context, from, to string) (net.Conn, error) {
	socket, err := n.dial(ctx, from, "tcp", to)
	if err != nil {
		return nil, err
	}
	used, abandon := context.WithCancel(context.Background())
	conn := &grpcConn{socket, used.Done(), abandon}
	if err := n.admit(conn, from, to); err != nil {
		return nil, err
	}
	return conn, nil
}

func (c *grpcConn) Close() error {
	defer c.abandon()
	return c.Conn.Close()
}
