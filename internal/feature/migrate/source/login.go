package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// logIn gets a token, if a user is configured and the source has authentication enabled.
func (r *Remote) logIn(ctx context.Context) error {
	if r.source.o.User == "" {
		return nil
	}
	password, err := r.source.Password()
	if err != nil {
		return err
	}
	a, err := pb.NewAuthClient(r.Conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: r.source.o.User, Password: password})
	switch {
	case Is(err, rpctypes.ErrAuthNotEnabled):
		r.token.Store(nil)
		return nil
	case err != nil:
		return fmt.Errorf("log in as %q: %w", r.source.o.User, err)
	}
	r.token.Store(&a.Token)
	return nil
}

type anonymousKey struct{}

// Anonymous returns a context for calls without credentials. With authentication, the source refuses them.
func Anonymous(ctx context.Context) context.Context {
	return context.WithValue(ctx, anonymousKey{}, true)
}

// IsAnonymous reports whether ctx comes from Anonymous.
func IsAnonymous(ctx context.Context) bool { return ctx.Value(anonymousKey{}) != nil }

// Is reports whether err, or an error that it wraps, is one of some kinds. It knows the errors of etcd's API also in
// the form in which gRPC returns them.
func Is(err error, kinds ...error) bool {
	for ; err != nil; err = errors.Unwrap(err) {
		if slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(rpctypes.Error(err), kind) }) {
			return true
		}
	}
	return false
}

// NeedsUser reports whether the source has refused an anonymous call.
func NeedsUser(err error) bool { return Is(err, rpctypes.ErrUserEmpty) }

// requireLeader has a member without a leader refuse a call at once.
func requireLeader(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
}

// withToken adds the token to a call, and requires a leader.
func (r *Remote) withToken(ctx context.Context) context.Context {
	ctx = requireLeader(ctx)
	if IsAnonymous(ctx) {
		// With this header a certificate names no user, as for the calls of a gateway.
		return metadata.AppendToOutgoingContext(ctx, "grpcgateway-accept", "*/*")
	}
	if token := r.token.Load(); token != nil {
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, *token)
	}
	return ctx
}

// authUnaryInterceptor adds the token to a call. If the source refuses the token, which it does before it acts,
// the call is repeated after a new login.
func (r *Remote) authUnaryInterceptor(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
	if method == pb.Auth_Authenticate_FullMethodName {
		return invoke(requireLeader(ctx), method, request, reply, conn, o...)
	}
	err := invoke(r.withToken(ctx), method, request, reply, conn, o...)
	if !NeedsLogin(err) || IsAnonymous(ctx) {
		return err
	}
	if failed := r.logIn(ctx); failed != nil {
		return failed
	}
	return invoke(r.withToken(ctx), method, request, reply, conn, o...)
}

func (r *Remote) authStreamInterceptor(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
	return open(r.withToken(ctx), d, conn, method, o...)
}

// NeedsLogin reports whether the source has refused a call for a missing or outdated token.
func NeedsLogin(err error) bool {
	return Is(err, rpctypes.ErrInvalidAuthToken, rpctypes.ErrAuthOldRevision, rpctypes.ErrUserEmpty)
}
