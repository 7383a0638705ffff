package connect

import (
	"context"
	"strings"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

// denials remembers the last request that was denied. etcd's error names neither user nor key, and must stay so
// because clients compare its text. Observing the calls gives all commands the same hint, with any server.
type denials struct {
	last atomic.Pointer[denial]
}

// denial is a request that was denied.
type denial struct {
	user    string // empty if the client does not know the name, as with a token
	request any
}

// isDenial reports whether the text of an error, or the reason for the end of a watch, is about a missing permission.
func isDenial(text string) bool { return strings.Contains(text, rpctypes.ErrPermissionDenied.Error()) }

// dialOptions returns the options that observe the calls of a user's client.
func (d *denials) dialOptions(user string) []grpc.DialOption {
	answered := func(request any, errorText string) {
		if isDenial(errorText) {
			d.last.Store(&denial{user, request})
		}
	}
	unary := func(ctx context.Context, method string, request, response any, conn *grpc.ClientConn,
		invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		err := invoke(ctx, method, request, response, conn, options...)
		if err != nil {
			answered(request, err.Error())
		}
		return err
	}
	streaming := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
		open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, conn, method, options...)
		if err != nil {
			return nil, err
		}
		return &observedStream{ClientStream: stream, answered: answered}, nil
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(streaming)}
}

// observedStream attributes an error to the last request of a stream. clientv3 creates one watch at a time.
type observedStream struct {
	grpc.ClientStream
	request  atomic.Value
	answered func(request any, errorText string)
}

func (s *observedStream) SendMsg(request any) error {
	if watch, ok := request.(*pb.WatchRequest); !ok || watch.GetCreateRequest() != nil {
		s.request.Store(request)
	}
	return s.ClientStream.SendMsg(request)
}

func (s *observedStream) RecvMsg(response any) error {
	err := s.ClientStream.RecvMsg(response)
	if err != nil {
		s.answered(s.request.Load(), err.Error())
	} else if watch, ok := response.(*pb.WatchResponse); ok {
		s.answered(s.request.Load(), watch.CancelReason)
	}
	return err
}
