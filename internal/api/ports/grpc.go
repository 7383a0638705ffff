package ports

import (
	"context"
	"math"
	"net"
	"net/http"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/stats"

	"holdfast/internal/api/grpcserver"
	"holdfast/internal/lib/listener"
)

// grpcServer is a gRPC server: that of package grpcserver or that of grpc-go.
type grpcServer interface {
	grpc.ServiceRegistrar
	Serve(net.Listener) error
	GracefulStop()
	Stop()
}

// OverheadBytes is how much larger than max-request-bytes a gRPC message may be, as in etcd.
const OverheadBytes = 512 << 10

// Transport settings for which etcd has no flag.
const (
	maxHeaderListBytes = 64 << 10 // HPACK lets a client send large headers cheaply
	maxStreamsPerConn  = 1 << 16  // calls of one connection, including those whose request has not arrived
	transportBuffer    = 32 << 10 // for grpc-go
)

// newGRPCServer creates a server of package grpcserver. If the server has no services, elsewhere
// tells clients where gRPC is served.
func (s *Set) newGRPCServer(elsewhere string) *grpcserver.Server {
	var observers []stats.Handler
	if s.o.Stats != nil {
		observers = append(observers, s.o.Stats)
	}
	return grpcserver.New(grpcserver.Options{
		Codec:              s.o.Codec,
		MaxReceiveBytes:    int(s.o.Settings.MaxRequestBytes) + OverheadBytes,
		MaxStreams:         min(s.o.Settings.MaxConcurrentStreams, maxStreamsPerConn),
		MaxHeaderListBytes: maxHeaderListBytes,
		KeepAlive: grpcserver.KeepAlive{
			MinTime:  s.o.Settings.GRPCKeepAliveMinTime,
			Interval: s.o.Settings.GRPCKeepAliveInterval,
			Timeout:  s.o.Settings.GRPCKeepAliveTimeout,
		},
		Claim:                 func(p *peer.Peer) grpcserver.Claim { return s.o.Claim(peer.NewContext(context.Background(), p)) },
		Stats:                 observers,
		HTTPHandler:           s.recoverHTTP(http.HandlerFunc(s.serveHTTP2)),
		UnknownServiceMessage: elsewhere,
	})
}

// newGRPCGo creates a grpc-go server with the same codec and limits as newGRPCServer.
func (s *Set) newGRPCGo() *grpc.Server {
	options := []grpc.ServerOption{
		grpc.ForceServerCodecV2(s.o.Codec),
		grpc.MaxRecvMsgSize(int(s.o.Settings.MaxRequestBytes) + OverheadBytes),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxConcurrentStreams(min(s.o.Settings.MaxConcurrentStreams, maxStreamsPerConn)),
		grpc.MaxHeaderListSize(maxHeaderListBytes),
		grpc.ConnectionTimeout(listener.HandshakeTimeout),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime:             s.o.Settings.GRPCKeepAliveMinTime,
			PermitWithoutStream: false,
		}),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time:    s.o.Settings.GRPCKeepAliveInterval,
			Timeout: s.o.Settings.GRPCKeepAliveTimeout,
		}),
		grpc.WriteBufferSize(transportBuffer),
		grpc.ReadBufferSize(transportBuffer),
		grpc.Creds(handshakenCredentials{insecure.NewCredentials()}),
	}
	if s.o.Stats != nil {
		options = append(options, grpc.StatsHandler(s.o.Stats))
	}
	return grpc.NewServer(options...)
}

// handshakenCredentials are the transport credentials of gRPC servers whose connections have
// completed their TLS handshake, if any, before gRPC gets them. Handlers find the client's verified
// certificate in peer.AuthInfo as credentials.TLSInfo. Without TLS, AuthInfo is nil.
type handshakenCredentials struct {
	credentials.TransportCredentials
}

// ServerHandshake returns conn and the state of its TLS handshake.
func (handshakenCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return conn, grpcserver.TLSInfo(conn), nil
}
