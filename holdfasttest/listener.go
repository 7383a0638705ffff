package holdfasttest

import (
	"context"
	"net"
)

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
