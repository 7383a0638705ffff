package grpcserver_test

import (
	"testing"

	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto"

	"holdfast/internal/api/grpcserver"
	"holdfast/internal/api/grpcserver/grpctest"
)

// TestConformance runs the conformance suite.
func TestConformance(t *testing.T) {
	grpctest.Run(t, grpctest.Subject{New: func(s grpctest.Settings) grpctest.Server {
		return grpcserver.New(grpcserver.Options{
			Codec:              encoding.GetCodecV2("proto"),
			MaxReceiveBytes:    s.MaxReceiveBytes,
			MaxStreams:         s.MaxStreams,
			MaxHeaderListBytes: s.MaxHeaderListBytes,
			HTTPHandler:        s.HTTPHandler,
			KeepAlive: grpcserver.KeepAlive{
				MinTime: s.PingMinTime, PermitWithoutStream: s.PermitWithoutStream, Interval: s.PingInterval, Timeout: s.PingTimeout,
			},
		})
	}})
}
