package server

import (
	"context"
	"math"
	"net"
	"net/http"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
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

// grpcOverheadBytes is how much larger than max-request-bytes a gRPC message may be, as in etcd.
const grpcOverheadBytes = 512 << 10

// Transport settings for which etcd has no flag.
const (
	maxHeaderListBytes = 64 << 10 // HPACK lets a client send large headers cheaply
	maxStreamsPerConn  = 1 << 16  // calls of one connection, including those whose request has not arrived
	transportBuffer    = 32 << 10 // for grpc-go
)

// newGRPC creates the gRPC servers, and the server for HTTP/2 on ports without gRPC. mixedGRPC serves gRPC and plain
// HTTP on one connection. With --grpc-server=grpc-go, grpc-go serves the clients that speak only gRPC.
func (s *Server) newGRPC() {
	s.httpOnlyH2 = s.newGRPCServer(onlyHTTP)
	s.mixedGRPC = s.newGRPCServer("")
	s.Register(s.mixedGRPC)
	s.grpc = s.mixedGRPC
	if s.o.Settings.GRPCServer != "fast" {
		s.grpc = s.newGRPCGo()
		s.Register(s.grpc)
	}
}

// newGRPCServer creates a server of package grpcserver. If the server has no services, elsewhere
// tells clients where gRPC is served.
func (s *Server) newGRPCServer(elsewhere string) *grpcserver.Server {
	var observers []stats.Handler
	if s.o.Stats != nil {
		observers = append(observers, s.o.Stats)
	}
	return grpcserver.New(grpcserver.Options{
		Codec:              s.codec,
		MaxReceiveBytes:    int(s.o.Settings.MaxRequestBytes) + grpcOverheadBytes,
		MaxStreams:         min(s.o.Settings.MaxConcurrentStreams, maxStreamsPerConn),
		MaxHeaderListBytes: maxHeaderListBytes,
		KeepAlive: grpcserver.KeepAlive{
			MinTime:  s.o.Settings.GRPCKeepAliveMinTime,
			Interval: s.o.Settings.GRPCKeepAliveInterval,
			Timeout:  s.o.Settings.GRPCKeepAliveTimeout,
		},
		AuthInfo: func(conn net.Conn) credentials.AuthInfo {
			_, info, _ := handshakenCredentials{}.ServerHandshake(conn)
			return info
		},
		Claim:                 func(p *peer.Peer) grpcserver.Claim { return s.Claim(peer.NewContext(context.Background(), p)) },
		Stats:                 observers,
		HTTPHandler:           s.recoverHTTP(http.HandlerFunc(s.serveHTTP2)),
		UnknownServiceMessage: elsewhere,
	})
}

// newGRPCGo creates a grpc-go server with the same codec and limits as newGRPCServer.
func (s *Server) newGRPCGo() *grpc.Server {
	options := []grpc.ServerOption{
		grpc.ForceServerCodecV2(s.codec),
		grpc.MaxRecvMsgSize(int(s.o.Settings.MaxRequestBytes) + grpcOverheadBytes),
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
		grpc.Creds(handshakenCredentials{}),
	}
	if s.o.Stats != nil {
		options = append(options, grpc.StatsHandler(s.o.Stats))
	}
	return grpc.NewServer(options...)
}
