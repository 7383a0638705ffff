package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// httpServer is the HTTP server of the peer port.
type httpServer struct {
	t      *Transport
	server *http.Server
	conns  chan net.Conn
	done   chan struct{}
	once   sync.Once

	mu struct {
		sync.Mutex
		closed bool
		open   map[*httpConn]struct{}
	}
}

// httpTimeout limits each of these: reading a request, writing its answer, and waiting for the next request.
const httpTimeout = 10 * time.Second

func newHTTPServer(t *Transport) *httpServer {
	p := &httpServer{t: t, conns: make(chan net.Conn), done: make(chan struct{})}
	p.mu.open = map[*httpConn]struct{}{}
	p.server = &http.Server{
		Handler:           http.HandlerFunc(p.answer),
		ReadHeaderTimeout: t.limits.HelloTimeout,
		ReadTimeout:       httpTimeout,
		WriteTimeout:      httpTimeout,
		IdleTimeout:       httpTimeout,
		MaxHeaderBytes:    16 * kib,
		BaseContext:       func(net.Listener) context.Context { return t.ctx },
		ConnContext:       func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
		ErrorLog:          log.New(io.Discard, "", 0),
	}
	return p
}

// serve runs the server until close.
func (p *httpServer) serve() { _ = p.server.Serve(p) }

func (p *httpServer) close() {
	p.mu.Lock()
	p.mu.closed = true
	open := slices.Collect(maps.Keys(p.mu.open))
	p.mu.Unlock()
	p.once.Do(func() {
		close(p.done)
		_ = p.server.Close()
	})
	for _, c := range open {
		_ = c.Close() // the server may not have accepted all of them yet
	}
}

// take passes a connection whose first byte was read to the server. If there are too many, it closes the connection.
func (p *httpServer) take(conn net.Conn, first byte) {
	c := &httpConn{Conn: &prefixedConn{conn, []byte{first}}, server: p}
	if secure, ok := conn.(*tls.Conn); ok && len(secure.ConnectionState().VerifiedChains) > 0 {
		c.verified = secure.ConnectionState().PeerCertificates[0]
	}
	p.mu.Lock()
	full := len(p.mu.open) >= p.t.limits.HTTPConnections
	if full || p.mu.closed {
		p.mu.Unlock()
		_ = conn.Close()
		if full {
			p.t.reject(conn.RemoteAddr(), errors.New("too many HTTP connections are open"))
		}
		return
	}
	p.mu.open[c] = struct{}{}
	p.mu.Unlock()
	select {
	case p.conns <- c:
	case <-p.done:
		_ = c.Close()
	}
}

// httpConn is a connection that is removed from httpServer.mu.open when it is closed.
type httpConn struct {
	net.Conn
	server   *httpServer
	verified *x509.Certificate // of the client; nil without TLS, or if it was not verified
}

// connKey is the key of a request's httpConn in its context.
type connKey struct{}

// Close closes the connection. It may be called several times.
func (c *httpConn) Close() error {
	c.server.mu.Lock()
	delete(c.server.mu.open, c)
	c.server.mu.Unlock()
	return c.Conn.Close()
}

// Accept returns the next connection. httpServer is the listener of its own http.Server.
func (p *httpServer) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}

// Close does nothing. It is for net.Listener; close ends the server.
func (p *httpServer) Close() error { return nil }

// Addr returns an empty address, because there may be several listeners.
func (p *httpServer) Addr() net.Addr { return &net.TCPAddr{} }

// pagePaths are the paths that are served.
var pagePaths = map[string]bool{"/version": true, "/health": true, "/members": true, "/peers": true}

// answer handles a request. Every answer has the cluster id in a header, as in etcd. A joining
// member learns the id from it.
func (p *httpServer) answer(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Etcd-Cluster-ID", p.t.config.Identity.Cluster.String())
	if r.URL.Path == "/join" && p.t.config.Join != nil {
		p.answerJoin(w, r)
		return
	}
	if !pagePaths[r.URL.Path] {
		http.Error(w, "There is nothing here; this is the port for the members of a cluster.", http.StatusNotFound)
		return
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", http.MethodGet)
		http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
		return
	}
	code, body := 0, []byte(nil)
	if p.t.config.Page != nil {
		code, body = p.t.config.Page(r.Context(), r.URL.Path)
	}
	if code == 0 {
		http.Error(w, "not found", http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(body)
}

// maxJoinBytes limits the body of POST /join.
const maxJoinBytes = 16 * kib

// answerJoin passes a request for admission to Config.Join.
func (p *httpServer) answerJoin(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
		return
	}
	request, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxJoinBytes))
	if err != nil {
		http.Error(w, "the request is incomplete, or larger than 16 KiB", http.StatusBadRequest)
		return
	}
	code, body := p.t.config.Join(r.Context(), r.Context().Value(connKey{}).(*httpConn).verified, request)
	if code != http.StatusOK {
		http.Error(w, string(body), code)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body)
}
