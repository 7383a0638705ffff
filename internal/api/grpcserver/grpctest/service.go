package grpctest

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/interop"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// The methods that the raw client calls.
const (
	emptyCall     = "/grpc.testing.TestService/EmptyCall"
	unaryCall     = "/grpc.testing.TestService/UnaryCall"
	outputCall    = "/grpc.testing.TestService/StreamingOutputCall" // the server streams what the request describes
	inputCall     = "/grpc.testing.TestService/StreamingInputCall"  // the client streams
	duplexCall    = "/grpc.testing.TestService/FullDuplexCall"
	waitCall      = "/grpc.testing.TestService/HalfDuplexCall" // see service
	unimplemented = "/grpc.testing.TestService/UnimplementedCall"
)

// service is the test service of gRPC's interop cases, with two changes. HalfDuplexCall, which no
// case uses, reads nothing and waits until the call is cancelled. With the header x-stubborn it
// waits for letGo instead. UnaryCall obeys two more headers: x-details makes it fail with a status
// that has details, and x-echo-bin is returned in a header and a trailer.
type service struct {
	testgrpc.TestServiceServer

	waiting atomic.Int64 // running calls of HalfDuplexCall
	most    atomic.Int64 // largest value of waiting
	began   atomic.Int64 // calls of HalfDuplexCall in total

	free     chan struct{} // closed by letGo
	freeOnce sync.Once
}

func newService() *service {
	return &service{TestServiceServer: interop.NewTestServer(), free: make(chan struct{})}
}

func (s *service) letGo() { s.freeOnce.Do(func() { close(s.free) }) }

// HalfDuplexCall reads nothing and blocks until the call is cancelled or letGo is called. With the header x-stubborn it
// ignores cancellation. It records the largest number of concurrent calls.
func (s *service) HalfDuplexCall(stream testgrpc.TestService_HalfDuplexCallServer) error {
	s.began.Add(1)
	now := s.waiting.Add(1)
	defer s.waiting.Add(-1)
	for most := s.most.Load(); now > most && !s.most.CompareAndSwap(most, now); most = s.most.Load() {
	}
	over := stream.Context().Done()
	if given, _ := metadata.FromIncomingContext(stream.Context()); len(given["x-stubborn"]) > 0 {
		over = nil
	}
	select {
	case <-over:
		return status.FromContextError(stream.Context().Err()).Err()
	case <-s.free:
		return nil
	}
}

// UnaryCall serves gRPC's interop method, with two more headers: x-details makes it fail with a status that has
// details, and x-echo-bin is returned in a header and a trailer.
func (s *service) UnaryCall(ctx context.Context, r *testgrpc.SimpleRequest) (*testgrpc.SimpleResponse, error) {
	given, _ := metadata.FromIncomingContext(ctx)
	if len(given["x-details"]) > 0 {
		st, err := status.New(codes.FailedPrecondition, "see the details").WithDetails(&errdetails.ErrorInfo{Reason: "because", Domain: "here"})
		if err != nil {
			return nil, err
		}
		return nil, st.Err()
	}
	if echo := given["x-echo-bin"]; len(echo) > 0 {
		joined := metadata.Pairs("x-echo-bin", strings.Join(echo, "|"))
		if err := grpc.SetHeader(ctx, joined); err != nil {
			return nil, err
		}
		if err := grpc.SetTrailer(ctx, metadata.Pairs("x-trailer-bin", strings.Join(echo, "|"))); err != nil {
			return nil, err
		}
	}
	return s.TestServiceServer.UnaryCall(ctx, r)
}
