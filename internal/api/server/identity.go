package server

import (
	"context"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/lib/tlsconf"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// A Login is a password that this member has verified for calls within the process. A permit ends a long call when its
// caller loses a right that the call has used. The source is the cluster that this one copies during a migration.

// caller is the identity of a request and the auth snapshot that resolved it. The zero identity has no name.
type caller struct {
	id       auth.Identity
	users    *auth.Snapshot
	password bool // a token or a Login has identified the caller
}

// identify resolves the identity of the caller, and is the only function that does so. A Login or a
// token takes precedence, and a wrong one is refused even if the caller has a valid certificate.
// Without a token, the connection's verified certificate counts, as far as Options.Naming
// says so. With authentication disabled, the identity has no name.
func (s *Server) identify(ctx context.Context) (caller, error) {
	return s.identifyAmong(ctx, s.node.Auth().Snapshot())
}

// identifyAmong finds the user of a call in the given snapshot of users: by a console login in the context, else by its
// token, else by its certificate. With none of these, or with authentication disabled, the caller has no name.
func (s *Server) identifyAmong(ctx context.Context, users *auth.Snapshot) (caller, error) {
	if !users.Enabled() {
		return caller{users: users}, nil
	}
	if l, ok := loginOf(ctx); ok {
		if !l.valid(users) {
			return caller{}, auth.ErrInvalidToken
		}
		return caller{auth.Identity{Name: l.User, Revision: users.Revision()}, users, true}, nil
	}
	if token, ok := tokenOf(ctx); ok {
		id, known := s.tokenIdentity(token, users)
		if !known {
			return caller{}, auth.ErrInvalidToken
		}
		return caller{id, users, true}, nil
	}
	if name, ok := s.certificateUser(ctx); ok {
		return caller{auth.Identity{Name: name, Revision: users.Revision()}, users, false}, nil
	}
	return caller{users: users}, nil
}

// tokenOf returns the token in the metadata of a call.
func tokenOf(ctx context.Context) (string, bool) {
	for _, key := range [...]string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if v := metadata.ValueFromIncomingContext(ctx, key); len(v) > 0 {
			return strings.TrimPrefix(v[0], "Bearer "), true
		}
	}
	return "", false
}

// certificateUser returns the user of the client's verified certificate. For a call that comes
// through a gateway, the certificate is that of the gateway and does not identify the client, so it
// does not count. As in etcd, a certificate without a common name identifies a user with an empty
// name over gRPC, and nobody over the member's own gateway.
func (s *Server) certificateUser(ctx context.Context) (name string, ok bool) {
	naming := s.o.Naming
	if !naming.Others && !naming.Secret {
		return "", false
	}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return "", false
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok || len(metadata.ValueFromIncomingContext(ctx, "grpcgateway-accept")) > 0 {
		return "", false
	}
	if naming.URI && len(metadata.ValueFromIncomingContext(ctx, tlsconf.ProxyHeader)) > 0 {
		return "", false
	}
	name, ok = naming.User(info.State.VerifiedChains)
	return name, ok && (name != "" || !isLocal(ctx))
}

// authorise returns the identity of the caller, and an error if the caller may not make the request. Every handler that
// reads or proposes for a client must call it first, with the value that is then executed.
func authorise[R proposable | readRequest](ctx context.Context, s *Server, request *R) (caller, error) {
	return authoriseBy(ctx, s, freshnessOf(request), request)
}

// authoriseBy is authorise for a handler that decides itself how long a denial may wait.
func authoriseBy[R proposable | readRequest](ctx context.Context, s *Server, f freshness, request *R) (caller, error) {
	return s.confirmDenial(ctx, f, func() (caller, error) { return authoriseAsApplied(ctx, s, request) })
}

// authoriseAsApplied is authorise by the users and roles that this member has now.
func authoriseAsApplied[R proposable | readRequest](ctx context.Context, s *Server, request *R) (caller, error) {
	identify := (*Server).identify
	if s.authNeedsSource() && needsSource(request) {
		identify = (*Server).identifyAtSource
	}
	who, err := identify(s, ctx)
	if err != nil {
		return caller{}, err
	}
	if who.users.Enabled() {
		var attached auth.AttachedKeys
		switch any(request).(type) {
		case *command.LeaseRenew, *command.LeaseTimeToLive:
			attached = s.leaseKeys // the machine checks the keys of leases for all other requests
		}
		if err := who.users.Allow(who.id, request, attached); err != nil {
			return who, err
		}
	}
	// A long call remembers what it was allowed, so that it ends if the caller loses that right.
	if p := permitOf(ctx); p != nil {
		kept := *request // a copy, so that the requests of other calls can stay on the stack
		p.record(who, &kept)
	}
	return who, nil
}

// reauthorise is called with the result of a read, before it is sent. The read was authorised for who. If users or
// roles have changed since, it authorises the read again, because the result may be newer than the change: changes of
// users and roles are published before keys that are written after them.
func reauthorise[R readRequest | command.Txn](ctx context.Context, s *Server, who caller, request *R) error {
	if s.node.Auth().Snapshot() == who.users {
		return nil
	}
	_, err := authoriseAsApplied(ctx, s, request)
	return err
}

// readRequest are the requests that only read.
type readRequest interface {
	command.Range | command.LeaseTimeToLive | command.LeaseLeases | auth.Read
}

// authorisedView authorises a read and opens a view of the store for it. The caller must close the
// view. The error is a gRPC status.
func authorisedView[R readRequest](ctx context.Context, s *Server, request *R, serializable bool) (*mvcc.View, error) {
	who, err := authoriseBy(ctx, s, freshnessFor(!serializable), request)
	if err != nil {
		return nil, rpcerror.Status(err)
	}
	view, err := s.openView(ctx, serializable, (*mvcc.Store).View)
	if err != nil {
		return nil, err
	}
	if err := reauthorise(ctx, s, who, request); err != nil {
		_ = view.Close()
		return nil, rpcerror.Status(err)
	}
	return view, nil
}

// openView opens a view of the current store. Unless serializable is set, it has every write that was acknowledged
// before the call. The error is a gRPC status.
func (s *Server) openView(ctx context.Context, serializable bool, open func(*mvcc.Store) (*mvcc.View, error)) (*mvcc.View, error) {
	if !serializable {
		if err := s.readIndex(ctx); err != nil {
			return nil, s.readFailed(err)
		}
	}
	view, err := onCurrentStore(s, open)
	if err != nil {
		return nil, s.readFailed(err)
	}
	return view, nil
}
