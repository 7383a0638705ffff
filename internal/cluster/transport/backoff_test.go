package transport

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/lib/ident"
)

// pipeListener accepts the connections that are sent to it, until it is closed.
type pipeListener struct {
	conns  chan net.Conn
	closed context.Context
	close  func()
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}
func (l pipeListener) Close() error   { l.close(); return nil }
func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// After 100 ms of resets, a link connects again within its second pause. The quick attempts do not lengthen the pauses.
func TestBriefResets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := pipeListener{conns: make(chan net.Conn, 16)}
		l.closed, l.close = context.WithCancel(t.Context())
		var resets atomic.Bool
		open := func(id ident.MemberID) *Transport {
			m := &member{id: id}
			m.mu.unreachable = map[ident.MemberID]int{}
			m.Transport = New(Config{Identity: ident.Identity{Cluster: testCluster, Member: id}, URLs: []string{"http://member:1"},
				Hello: Hello{MachineMin: 1, MachineMax: 2}, Limits: Limits{ReverseDialAfter: time.Hour},
				Dial: func(context.Context, string, string) (net.Conn, error) {
					if id == 2 || resets.Load() { // a connection from the peer would end the pause
						return nil, syscall.ECONNRESET
					}
					here, there := net.Pipe()
					l.conns <- there
					return here, nil
				}})
			m.SetHandler(m)
			m.SetPeers([]Peer{{ID: 3 - id, URLs: []string{"http://member:1"}}}, nil)
			t.Cleanup(m.Close)
			return m.Transport
		}
		b := open(2)
		go func() { _ = b.Serve(l, nil, true) }()
		p := open(1).peer(2)
		for range 20 {
			time.Sleep(3 * time.Second)
			resets.Store(true)
			p.closeConns()
			time.Sleep(100 * time.Millisecond)
			wasDown := p.urgent.down.Load()
			resets.Store(false)
			time.Sleep(151 * time.Millisecond)
			if !wasDown || p.urgent.down.Load() {
				t.Fatalf("the link is down during the resets: %v; and 150 ms after them: %v", wasDown, p.urgent.down.Load())
			}
		}
	})
}
