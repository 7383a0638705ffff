package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strings"

	"google.golang.org/grpc/status"

	"holdfast/internal/api/grpcserver"
	"holdfast/internal/lib/listener"
)

// Kind is what a port serves.
type Kind int

// The kinds of ports.
const (
	Everything  Kind = iota // gRPC and HTTP
	OnlyGRPC                // gRPC; HTTP has its own port
	OnlyHTTP                // HTTP
	OnlyProbes              // only health and metrics, over HTTP
	OnlyConsole             // only the console, over HTTP
)

// Protocols returns the protocols that TLS settings for ServeKind must offer by ALPN, in this
// order. A client that supports both gets HTTP/2. There, gRPC and other requests are told apart one
// by one, since proxies send both over one connection.
func Protocols() []string { return []string{"h2", "http/1.1"} }

// The errors for requests that reach the wrong port or have the wrong protocol.
const (
	onlyGRPC   = "this port serves only gRPC: HTTP is served at the addresses of --listen-client-http-urls"
	onlyHTTP   = "this port serves only HTTP: gRPC is served at the addresses of --listen-client-urls"
	needsHTTP2 = "gRPC needs HTTP/2, and this request came over HTTP/1.1: configure the proxy in front of this member to use HTTP/2 (gRPC)"
)

// ServeKind serves a port of a kind on l until GracefulStop, and closes l. Clients use TLS with the settings of secure.
// If plain is true, they may also connect without TLS, and secure may be nil. The result is nil after GracefulStop, and
// otherwise the error of Accept. ServeKind may run for several listeners at the same time.
func (s *Server) ServeKind(l net.Listener, secure *tls.Config, plain bool, kind Kind) error {
	s.activity.start()
	// grpc-go cannot serve plain HTTP, so TLS clients that offer both HTTP/1 and HTTP/2 get a server that can.
	separateMixed := s.o.Settings.GRPCServer != "fast" && secure != nil
	p := listener.New(l, listener.Options{
		Log:           s.log,
		TLS:           secure,
		Plain:         plain,
		Secured:       s.o.Secured,
		Mixed:         separateMixed,
		Slots:         cmp.Or(s.sharedSlots[kind], listener.NewSlots(int(s.o.Settings.MaxConnections))),
		MaxHandshakes: int(s.o.Settings.MaxHandshakes),
		RefuseHTTP2:   grpcserver.Refuse,
		Kind:          int(kind),
	})
	served := make(chan error, 3)
	serving := 0
	serve := func(by interface{ Serve(net.Listener) error }, b net.Listener) {
		serving++
		go func() { served <- by.Serve(b) }()
	}
	if kind == Everything || kind == OnlyGRPC {
		serve(s.grpc, p.HTTP2())
	} else {
		serve(s.httpOnlyH2, p.HTTP2())
	}
	if separateMixed {
		serve(s.mixedGRPC, p.Mixed())
	}
	serve(s.httpServer(kind), p.HTTP1())
	accepted := make(chan error, 1)
	go func() { accepted <- p.Run() }()
	var err error
	select {
	case err = <-accepted:
		// The servers end with their listeners, but keep serving their open connections.
	case <-served:
		serving--
		p.Close()
		err = <-accepted
	}
	for range serving {
		<-served
	}
	return err
}

// httpServer returns the HTTP/1 server for ports of a kind. Its handler also serves HTTP/2 requests.
func (s *Server) httpServer(kind Kind) *http.Server {
	switch kind {
	case OnlyGRPC:
		return s.grpcOnlyHTTP
	case OnlyProbes:
		return s.metrics
	case OnlyConsole:
		return s.console
	}
	return s.http
}

// serveHTTP2 serves an HTTP/2 request that is not gRPC, like an HTTP/1 request to the same port. An HTTP/1 connection
// has one request at a time, so the limit of these requests is that of connections.
func (s *Server) serveHTTP2(w http.ResponseWriter, r *http.Request) {
	releaseSlot, err := s.httpSlots.Acquire(r.Context())
	if err != nil {
		http.Error(w, status.Convert(err).Message(), http.StatusServiceUnavailable)
		return
	}
	defer releaseSlot()
	kind := Everything
	if c, ok := listener.FromContext(r.Context()); ok {
		kind = Kind(c.Kind())
		r = r.WithContext(withConnection(r.Context(), c))
	}
	s.httpServer(kind).Handler.ServeHTTP(w, r)
}

// TakeWebSocket reserves a slot for a WebSocket of the client of ctx. The caller must call
// releaseSlot when the WebSocket is closed. The error is a gRPC status.
func (s *Server) TakeWebSocket(ctx context.Context) (releaseSlot func(), err error) {
	return s.webSockets.Acquire(ctx)
}

// rejectAll returns a handler that answers every request with an error message.
func rejectAll(message string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, message, http.StatusMisdirectedRequest) })
}

// rejectHTTP1GRPC refuses gRPC calls that a proxy has converted to HTTP/1 requests.
func rejectHTTP1GRPC(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		kind, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
		if kind, _, _ = strings.Cut(kind, "+"); kind == "application/grpc" && r.ProtoMajor < 2 {
			http.Error(w, needsHTTP2, http.StatusHTTPVersionNotSupported)
			return
		}
		h.ServeHTTP(w, r)
	})
}
