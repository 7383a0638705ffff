package access

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/state/auth"
)

// Login is a user whose password this member has verified. It is valid for calls within the process,
// until the password changes or the user is deleted.
type Login struct {
	User         string
	authRevision uint64 // the auth revision at which the password was right
}

// LogIn checks a password over a connection within the process. So it counts, and is audited, like every other login.
// The error is a gRPC status.
func LogIn(ctx context.Context, local grpc.ClientConnInterface, name, password string) (Login, error) {
	users := pb.NewAuthClient(local)
	// A password that changes after this revision ends the login.
	at, err := users.AuthStatus(ctx, &pb.AuthStatusRequest{})
	if err != nil {
		return Login{}, err
	}
	if _, err := users.Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: password}); err != nil {
		return Login{}, err
	}
	return Login{name, at.AuthRevision}, nil
}

// loginKey is the key of a Login in the context of a call.
type loginKey struct{}

// Context returns a context whose calls within the process are made by the user.
func (l Login) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, loginKey{}, l)
}

// valid reports whether the user still has the password that was verified.
func (l Login) valid(users *auth.Snapshot) bool {
	u := users.User(l.User)
	return u != nil && u.Since <= l.authRevision
}

// among returns the login's user as a caller, unless the user was deleted or has another password.
func (l Login) among(users *auth.Snapshot) (Caller, error) {
	if !l.valid(users) {
		return Caller{}, auth.ErrInvalidToken
	}
	return Caller{auth.Identity{Name: l.User, Revision: users.Revision()}, users, true}, nil
}

// Valid reports whether calls can still be made with a login.
func (c *Control) Valid(l Login) bool { return l.valid(c.node.Auth().Snapshot()) }

// AllowAdmin returns a gRPC status unless the caller of ctx may administer the cluster.
func (c *Control) AllowAdmin(ctx context.Context) error {
	_, err := c.IdentifyFor(ctx, Admin)
	return rpcerror.Status(err)
}

// Authenticating reports whether authentication is enabled, so that callers need a user.
func (c *Control) Authenticating() bool { return c.node.Auth().Snapshot().Enabled() }

// Users returns a value that differs from earlier ones when users or their permissions have changed.
func (c *Control) Users() any { return c.node.Auth().Snapshot() }

// PasswordlessUsers returns the users that were created without a password, by name.
func (c *Control) PasswordlessUsers() []string {
	users := c.node.Auth().Snapshot()
	return slices.DeleteFunc(users.Users(), func(name string) bool { return !users.User(name).NoPassword })
}
