package listener

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"

	"go.uber.org/zap"
	"golang.org/x/net/netutil"
)

// earlyConnections limits the connections that an Early serves at a time for each listener.
const earlyConnections = 64

// Early serves HTTP/1 on the listeners of a member that starts, until the member's own servers take them over.
type Early struct {
	web     *http.Server
	first   []net.Listener
	ports   []*Port
	serving sync.WaitGroup
	open    sync.WaitGroup // open connections
}

// NewEarly returns an Early that answers with web, and does not listen yet.
func NewEarly(web *http.Server) *Early {
	e := &Early{web: web}
	web.SetKeepAlivesEnabled(false) // the next request should reach the next server
	web.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			e.open.Add(1)
		case http.StateClosed:
			e.open.Done()
		}
	}
	return e
}

// Serve answers on l until End. It returns the listener for the next server, which the caller must always close. Clients
// speak TLS with the settings of secure, unless that is nil. If plain is true, they may also connect without TLS.
func (e *Early) Serve(l net.Listener, secure *tls.Config, plain bool) (next net.Listener) {
	h := &handover{Listener: l, conns: make(chan net.Conn)}
	h.open, h.end = context.WithCancelCause(context.Background())
	go h.run()
	borrowed := &handover{Listener: l, conns: h.conns, first: true}
	borrowed.open, borrowed.end = context.WithCancelCause(h.open)
	first := netutil.LimitListener(borrowed, earlyConnections)
	p := New(first, Options{Log: zap.NewNop(), TLS: secure, Plain: plain})
	p.http2, p.mixed = p.http1, p.http1 // web refuses HTTP/2
	e.first, e.ports = append(e.first, first), append(e.ports, p)
	e.serving.Go(func() { _ = p.Run() })
	e.serving.Go(func() { _ = e.web.Serve(p.HTTP1()) })
	return h
}

// End accepts no more connections, and answers requests on the open ones until ctx ends. It does
// not use http.Server.Shutdown, which would close a connection whose request has not arrived yet.
func (e *Early) End(ctx context.Context) {
	for _, l := range e.first {
		_ = l.Close()
	}
	defer context.AfterFunc(ctx, func() {
		for _, p := range e.ports {
			p.Close()
		}
		_ = e.web.Close()
	})()
	e.serving.Wait()
	e.open.Wait()
}

// handover lets two servers use one listener, one after the other. No client is refused in between, and each connection
// is served by one of the two. The handover itself is the listener of the second server.
type handover struct {
	net.Listener
	conns chan net.Conn
	open  context.Context // its cause is the error of Accept
	end   context.CancelCauseFunc
	first bool // Close leaves the port open for the next server
}

// run accepts connections until Close.
func (h *handover) run() {
	for {
		conn, err := Accept(h.Listener, h.open.Done())
		if err != nil {
			h.end(err)
			return
		}
		select {
		case h.conns <- conn:
		case <-h.open.Done():
			_ = conn.Close()
		}
	}
}

// Accept returns the next connection for the second server.
func (h *handover) Accept() (net.Conn, error) {
	if h.open.Err() == nil { // a closed listener must not take a connection from the next one
		select {
		case conn := <-h.conns:
			return conn, nil
		case <-h.open.Done():
		}
	}
	return nil, context.Cause(h.open)
}

// Close closes the listener for both servers.
func (h *handover) Close() error {
	if h.end(net.ErrClosed); h.first {
		return nil
	}
	return h.Listener.Close()
}
