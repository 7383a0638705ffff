// Package ports serves a member's client ports: gRPC, HTTP/1 and HTTP/2, with and without TLS, on the same listeners.
// It owns the servers of these protocols and the limits of their connections. It knows no RPC and no path.
// Package listener handles connections before they are gRPC or HTTP.
package ports

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"

	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/stats"

	"holdfast/internal/api/grpcserver"
	"holdfast/internal/api/requestmem"
	"holdfast/internal/config"
	"holdfast/internal/lib/filelimit"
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

// Protocols returns the protocols that TLS settings for Serve must offer by ALPN, in this
// order. A client that supports both gets HTTP/2. There, gRPC and other requests are told apart one
// by one, since proxies send both over one connection.
func Protocols() []string { return []string{"h2", "http/1.1"} }

// The errors for requests that reach the wrong port or have the wrong protocol.
const (
	onlyGRPC   = "this port serves only gRPC: HTTP is served at the addresses of --listen-client-http-urls"
	onlyHTTP   = "this port serves only HTTP: gRPC is served at the addresses of --listen-client-urls"
	needsHTTP2 = "gRPC needs HTTP/2, and this request came over HTTP/1.1: configure the proxy in front of this member to use HTTP/2 (gRPC)"
)

// Options are the settings of a member's ports, and what they serve.
type Options struct {
	Settings config.Config // with its defaults
	Logger   *zap.Logger

	Register func(grpc.ServiceRegistrar) // adds the services to a gRPC server
	Codec    encoding.CodecV2
	Claim    func(context.Context) *requestmem.Claim // returns an empty share of the memory for requests
	Panicked func(where string, cause any)           // stops the member

	Stats    stats.Handler                   // gets the events of every call; may be nil
	Secured  func(*tls.Conn)                 // called after the TLS handshake of each client; may be nil
	Refused  func(from net.Addr, err error)  // called after each one that has failed; may be nil
	WrapHTTP func(http.Handler) http.Handler // wraps the paths of the API; may be nil
}

// Set serves all client ports of a member. All methods may be called from any goroutine.
type Set struct {
	// The HTTP paths of ordinary ports, of ports of the kind OnlyProbes, and of those of the kind OnlyConsole.
	API, Probes, Console *http.ServeMux
	WebSockets           *listener.Limiter // limits the WebSockets of all ports

	o           Options
	grpc        grpcServer               // for clients that speak only gRPC; it is mixedGRPC unless --grpc-server is grpc-go
	mixedGRPC   grpcServer               // serves gRPC and plain HTTP on one connection
	httpOnlyH2  grpcServer               // serves HTTP/2 on ports without gRPC
	http        []*http.Server           // for HTTP/1, by Kind; their handlers also serve HTTP/2
	sharedSlots map[Kind]*listener.Slots // nil if --max-connections gives each port its own
	httpSlots   *listener.Limiter        // limits HTTP/2 requests that are not gRPC
}

// New returns a Set that does not listen yet.
func New(o Options) *Set {
	s := &Set{o: o, API: http.NewServeMux(), Probes: http.NewServeMux(), Console: http.NewServeMux()}
	if o.Settings.MaxConnections == 0 { // probes have their own slots, so that leaked connections do not fail them
		s.o.Settings.MaxConnections = uint64(filelimit.Connections())
		clients, probes := listener.NewSlots(filelimit.Connections()), listener.NewSlots(filelimit.Reserved()/16)
		s.sharedSlots = map[Kind]*listener.Slots{Everything: clients, OnlyGRPC: clients, OnlyHTTP: clients, OnlyConsole: clients, OnlyProbes: probes}
	}
	s.httpSlots = listener.NewLimiter("HTTP requests", "close some, or request them one at a time", int(s.o.Settings.MaxConnections))
	s.WebSockets = listener.NewLimiter("WebSockets", "close some, or put several watches on one", int(o.Settings.MaxWebSockets))

	s.httpOnlyH2 = s.newGRPCServer(onlyHTTP)
	s.mixedGRPC = s.newGRPCServer("")
	o.Register(s.mixedGRPC)
	s.grpc = s.mixedGRPC
	if o.Settings.GRPCServer != "fast" {
		s.grpc = s.newGRPCGo()
		o.Register(s.grpc)
	}

	paths := s.recoverHTTP(s.API)
	if o.WrapHTTP != nil {
		paths = o.WrapHTTP(paths)
	}
	api := s.newHTTP(s.checkHost(paths))
	s.http = []*http.Server{
		Everything: api, OnlyHTTP: api,
		OnlyGRPC:    s.newHTTP(rejectAll(onlyGRPC)),
		OnlyProbes:  s.newHTTP(s.recoverHTTP(s.Probes)),
		OnlyConsole: s.newHTTP(s.recoverHTTP(s.Console)),
	}
	return s
}

// Serve serves a port of a kind on l until GracefulStop, and closes l. Clients use TLS with the settings of secure.
// If plain is true, they may also connect without TLS, and secure may be nil. The result is nil after GracefulStop, and
// otherwise the error of Accept. Serve may run for several listeners at the same time.
func (s *Set) Serve(l net.Listener, secure *tls.Config, plain bool, kind Kind) error {
	// grpc-go cannot serve plain HTTP, so TLS clients that offer both HTTP/1 and HTTP/2 get a server that can.
	separateMixed := s.o.Settings.GRPCServer != "fast" && secure != nil
	p := listener.New(l, listener.Options{
		Log:           s.o.Logger,
		TLS:           secure,
		Plain:         plain,
		Secured:       s.o.Secured,
		Refused:       s.o.Refused,
		Mixed:         separateMixed,
		Slots:         cmp.Or(s.sharedSlots[kind], listener.NewSlots(int(s.o.Settings.MaxConnections))),
		MaxHandshakes: int(s.o.Settings.MaxHandshakes),
		RefuseHTTP2:   grpcserver.Refuse,
		Kind:          int(kind),
	})
	var serving sync.WaitGroup
	serve := func(by interface{ Serve(net.Listener) error }, b net.Listener) {
		serving.Go(func() {
			_ = by.Serve(b)
			p.Close() // the port ends with the first of its servers
		})
	}
	if kind == Everything || kind == OnlyGRPC {
		serve(s.grpc, p.HTTP2())
	} else {
		serve(s.httpOnlyH2, p.HTTP2())
	}
	if separateMixed {
		serve(s.mixedGRPC, p.Mixed())
	}
	serve(s.http[kind], p.HTTP1())
	defer serving.Wait() // the servers end with their listeners, but keep serving their open connections
	return p.Run()
}

// GracefulStop stops accepting and waits for the calls in progress until ctx ends. Then it ends the
// remaining ones. All calls of Serve return.
func (s *Set) GracefulStop(ctx context.Context) {
	var stopping sync.WaitGroup
	for _, server := range slices.Compact([]grpcServer{s.grpc, s.mixedGRPC, s.httpOnlyH2}) {
		stopping.Go(server.GracefulStop)
		defer context.AfterFunc(ctx, server.Stop)()
	}
	for _, web := range s.http {
		if err := web.Shutdown(ctx); err != nil {
			_ = web.Close()
		}
	}
	stopping.Wait()
}
