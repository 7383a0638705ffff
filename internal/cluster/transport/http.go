package transport

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"holdfast/internal/lib/listener"
)

// httpServer is the HTTP server of the peer port.
type httpServer struct {
	t      *Transport
	server *http.Server
	open   atomic.Int64 // connections
}

// httpTimeout limits each of these: reading a request, writing its answer, and waiting for the next request.
const httpTimeout = 10 * time.Second

func newHTTPServer(t *Transport) *httpServer {
	p := &httpServer{t: t}
	p.server = &http.Server{
		Handler:           http.HandlerFunc(p.answer),
		ReadHeaderTimeout: t.limits.HelloTimeout,
		ReadTimeout:       httpTimeout,
		WriteTimeout:      httpTimeout,
		IdleTimeout:       httpTimeout,
		MaxHeaderBytes:    16 * kib,
		BaseContext:       func(net.Listener) context.Context { return t.ctx },
		ConnContext:       func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
		ConnState:         p.count,
		ErrorLog:          log.New(io.Discard, "", 0),
	}
	return p
}

// count counts the open connections, and closes a new one if there are too many.
func (p *httpServer) count(conn net.Conn, state http.ConnState) {
	switch {
	case state == http.StateClosed:
		p.open.Add(-1)
	case state != http.StateNew:
	case p.open.Add(1) > int64(p.t.limits.HTTPConnections) || p.t.ctx.Err() != nil: // Close may have missed conn
		_ = conn.Close()
		p.t.reject(conn.RemoteAddr(), errors.New("too many HTTP connections are open"))
	}
}

// connKey is the key of a request's *listener.Conn in its context.
type connKey struct{}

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
	var verified *x509.Certificate
	if state, _ := r.Context().Value(connKey{}).(*listener.Conn).TLS(); len(state.VerifiedChains) > 0 {
		verified = state.PeerCertificates[0]
	}
	code, body := p.t.config.Join(r.Context(), verified, request)
	if code != http.StatusOK {
		http.Error(w, string(body), code)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body)
}
