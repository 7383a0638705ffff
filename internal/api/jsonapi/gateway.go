// Package jsonapi serves the API as JSON over HTTP, for curl, Patroni, APISIX and browsers.
//
// It has every path of etcd's gateway, such as /v3/kv/range, and serves them under the older
// prefixes /v3beta and /v3alpha too. A request is decoded into the message that gRPC would carry,
// and passed to the gRPC handlers in the same process, without a connection.
//
// Invariants:
//
//	G1  The caller's identity is what the HTTP request proves: its token, or the certificate of
//	    its connection. The gateway has no identity of its own, so a request may do exactly what
//	    it may do over gRPC.
//	G2  A request without an Origin header does not come from a page in a browser, and is never
//	    refused for its content type. A request with an Origin header can change something only if
//	    the settings allow the origin, or if it is the member's own origin at a host that the
//	    member knows as its own.
//	G3  Bodies have the limit of gRPC messages, with room for base64. Each message of a stream is
//	    limited too, but not the stream. Messages count against the server's memory for requests
//	    while they arrive and when they are decoded. The number of open WebSockets is limited.
//	G4  A large answer counts against the server's limits for answers until it is written. One that
//	    fails midway is never completed.
//	G5  Over HTTP/1.1, a message of up to MaxChunkBytes is one chunk, unless unread messages take the
//	    memory for that. Any other large message becomes JSON piece by piece, while its client reads.
//
// Use:
//
//	g, err := jsonapi.New(jsonapi.Config{Conn: server.Local(), MaxRequestBytes: 1536 << 10,
//		Claim: server.Claim, ReserveChunk: server.ReserveChunk, Address: ports.ClientAddress})
//	mux.Handle("/v3/", jsonapi.NewOrigins(origins, hosts).Wrap(g))
package jsonapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/api/requestmem"
)

// Prefixes returns the path prefixes that a Gateway serves. All but the first are names of older versions of the API.
func Prefixes() []string { return []string{prefix, "/v3beta/", "/v3alpha/"} }

const prefix = "/v3/"

// Config has the settings of a Gateway.
type Config struct {
	// Conn calls the handlers. The context of each call carries the peer of the HTTP request.
	Conn grpc.ClientConnInterface
	// MaxRequestBytes is the server's limit for a command.
	MaxRequestBytes int
	// Claim returns an empty claim on the memory for requests, for the peer in ctx.
	Claim func(ctx context.Context) *requestmem.Claim
	// ReserveChunk reserves the memory in which a large response is collected.
	ReserveChunk ReserveFunc
	// Address returns the client's address of a request. It becomes the peer address of the calls.
	Address func(*http.Request) net.Addr
	// TakeWebSocket reserves a slot for a WebSocket of the peer in ctx. The error says why there is
	// none. A nil function sets no limit.
	TakeWebSocket func(ctx context.Context) (releaseSlot func(), err error)
}

// Gateway serves the API as JSON. It is an http.Handler for the paths under Prefixes.
type Gateway struct {
	config Config
	mux    *runtime.ServeMux
}

// New makes a Gateway.
func New(c Config) (*Gateway, error) {
	g := &Gateway{config: c}
	g.mux = runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, newMarshaler(g.maxBody())),
		runtime.WithMetadata(func(_ context.Context, r *http.Request) metadata.MD {
			return metadata.Pairs("user-agent", r.UserAgent())
		}),
		runtime.WithErrorHandler(writeError),
		runtime.WithDisablePathLengthFallback(), // curl posts JSON with the content type of a form
	)
	ctx := context.Background() // the caller owns the connection
	err := errors.Join(
		gw.RegisterKVHandlerClient(ctx, g.mux, pb.NewKVClient(c.Conn)),
		gw.RegisterWatchHandlerClient(ctx, g.mux, pb.NewWatchClient(c.Conn)),
		gw.RegisterLeaseHandlerClient(ctx, g.mux, pb.NewLeaseClient(c.Conn)),
		gw.RegisterClusterHandlerClient(ctx, g.mux, pb.NewClusterClient(c.Conn)),
		gw.RegisterMaintenanceHandlerClient(ctx, g.mux, pb.NewMaintenanceClient(c.Conn)),
		gw.RegisterAuthHandlerClient(ctx, g.mux, pb.NewAuthClient(c.Conn)),
		g.registerRoutes(),
	)
	return g, err
}

// ServeHTTP serves a call as its client, over HTTP or a WebSocket. It limits the body unless that is a stream.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r = withCurrentPrefix(g.WithPeer(r))
	if isUpgrade(r) {
		g.serveWebSocket(w, r)
		return
	}
	if isClientStream(r.URL.Path) {
		// The client may send messages while it reads answers. An error means that the connection cannot do both.
		_ = http.NewResponseController(w).EnableFullDuplex()
	} else {
		r.Body = http.MaxBytesReader(w, r.Body, g.maxBody()+trailingBytes)
	}
	g.serve(w, r)
}

// serve passes a request to its handler, with a claim on memory for its messages.
func (g *Gateway) serve(w http.ResponseWriter, r *http.Request) {
	claim := g.config.Claim(r.Context())
	defer claim.Close()
	r.Body = body{r.Body, claim}
	g.mux.ServeHTTP(w, r)
}

// grpcOverheadBytes is by how much a gRPC message may exceed the command in it.
const grpcOverheadBytes = 512 << 10

// maxBody is the length limit of a message in JSON. Base64 makes four bytes of three.
func (g *Gateway) maxBody() int64 { return int64(g.config.MaxRequestBytes+grpcOverheadBytes) / 3 * 4 }

// trailingBytes is how much may follow the message in a body. It is ignored.
const trailingBytes = 64 << 10

// WithPeer puts the client's address and certificate into the request's context, like gRPC. A
// call over Config.Conn with that context has the identity of the client.
func (g *Gateway) WithPeer(r *http.Request) *http.Request {
	p := &peer.Peer{Addr: g.config.Address(r)}
	if r.TLS != nil {
		p.AuthInfo = credentials.TLSInfo{
			State:          *r.TLS,
			CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
		}
	}
	return r.WithContext(peer.NewContext(r.Context(), p))
}

// withCurrentPrefix returns the request with the current path prefix.
func withCurrentPrefix(r *http.Request) *http.Request {
	for _, old := range Prefixes()[1:] {
		if rest, ok := strings.CutPrefix(r.URL.Path, old); ok {
			r = r.Clone(r.Context())
			r.URL.Path = prefix + rest
			r.URL.RawPath = ""
			break
		}
	}
	return r
}
