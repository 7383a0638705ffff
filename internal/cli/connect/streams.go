package connect

import (
	"context"
	"errors"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// clientv3 logs in again before each stream, because a watch cannot report an expired token. A login costs a member a
// password's hash and a write, and a command may read the history with a stream for each revision. So such streams
// first try the token of the last login.

// keepsToken marks the context of a stream that needs no new login.
type keepsToken struct{}

// rememberLogins returns an option that answers the login before such a stream with the client's last token.
func rememberLogins() grpc.DialOption {
	var token atomic.Pointer[string]
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, request, response any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		login, isLogin := response.(*pb.AuthenticateResponse)
		if last := token.Load(); isLogin && last != nil && ctx.Value(keepsToken{}) != nil {
			login.Token = *last
			return nil
		}
		err := invoke(ctx, method, request, response, conn, options...)
		if isLogin && err == nil {
			token.Store(new(login.Token))
		}
		return err
	})
}

// Reads returns the connection of a client from Open for our own services, whose streams have one request and change
// nothing. A stream logs in only if a member has refused its token.
func Reads(client *clientv3.Client) grpc.ClientConnInterface {
	return readsConn{client.ActiveConnection()}
}

type readsConn struct{ *grpc.ClientConn }

// NewStream implements grpc.ClientConnInterface.
func (c readsConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string,
	options ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := c.ClientConn.NewStream(context.WithValue(ctx, keepsToken{}, true), desc, method, options...)
	if err != nil {
		return nil, err
	}
	withLogin := func() (grpc.ClientStream, error) { return c.ClientConn.NewStream(ctx, desc, method, options...) }
	return &readStream{ClientStream: stream, withLogin: withLogin}, nil
}

// readStream repeats its request after a login, if the first answer refuses its token.
type readStream struct {
	grpc.ClientStream
	request   any
	withLogin func() (grpc.ClientStream, error) // nil after the first answer, so that no part arrives twice
}

// SendMsg implements grpc.ClientStream.
func (s *readStream) SendMsg(request any) error {
	s.request = request
	return s.ClientStream.SendMsg(request)
}

// RecvMsg implements grpc.ClientStream.
func (s *readStream) RecvMsg(part any) error {
	err, withLogin := s.ClientStream.RecvMsg(part), s.withLogin
	if s.withLogin = nil; withLogin == nil || !isTokenRefused(err) {
		return err
	}
	again, err := withLogin()
	if err != nil {
		return err
	}
	s.ClientStream = again
	if err := errors.Join(again.SendMsg(s.request), again.CloseSend()); err != nil {
		return err
	}
	return again.RecvMsg(part)
}

// isTokenRefused reports whether err is one of those after which clientv3 logs in again for a call without a stream.
func isTokenRefused(err error) bool {
	err = rpctypes.Error(err)
	return errors.Is(err, rpctypes.ErrInvalidAuthToken) || errors.Is(err, rpctypes.ErrAuthOldRevision) ||
		errors.Is(err, rpctypes.ErrUserEmpty)
}
