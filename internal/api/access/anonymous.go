package access

import (
	"context"
	"net/netip"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"holdfast/internal/state/auth"
)

// Users and passwords are data, so a lost disk or the restore of an early backup takes them away, while the settings
// that admit clients without a certificate stay. A member with a secret therefore serves no anonymous caller while
// authentication is disabled.

// ErrAnonymous is the denial of an anonymous caller. It is a gRPC status.
var ErrAnonymous = status.Error(codes.PermissionDenied,
	`this member has a secret and authentication is disabled, so a client needs a certificate: use --secret-file `+
		`or the files of "holdfast certificate issue". Passwords work after "holdfast auth enable". `+
		`Members with --allow-anonymous (HOLDFAST_ALLOW_ANONYMOUS=true) admit anybody`)

// RefusesAnonymous reports whether the caller of ctx gets ErrAnonymous by the state that this member has now.
func (c *Control) RefusesAnonymous(ctx context.Context) bool {
	return c.o.RefuseAnonymous != nil && c.refusesAmong(ctx, c.node.Auth().Snapshot())
}

// refusesAmong is RefusesAnonymous for a snapshot of the users. It is the only function that decides that.
func (c *Control) refusesAmong(ctx context.Context, users *auth.Snapshot) bool {
	return c.o.RefuseAnonymous != nil && !users.Enabled() && c.o.RefuseAnonymous() && isAnonymous(ctx)
}

// isAnonymous reports whether nothing vouches for the connection of a call. With TLS a verified certificate does.
// Without TLS only the machine itself does: a Unix socket, or a loopback address.
func isAnonymous(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return true
	}
	if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
		return len(info.State.VerifiedChains) == 0
	}
	if p.Addr.Network() == "unix" {
		return false
	}
	from, err := netip.ParseAddrPort(p.Addr.String())
	return err != nil || !from.Addr().Unmap().IsLoopback()
}

// checkAnonymous returns a gRPC status if the caller of ctx is refused as anonymous. Otherwise it makes the call's
// permit end when that changes, even if the call has not used any right by then.
func (c *Control) checkAnonymous(ctx context.Context, f Freshness) error {
	if c.o.RefuseAnonymous == nil {
		return nil
	}
	_, err := c.confirmDenial(ctx, f, func() (Caller, error) {
		if c.RefusesAnonymous(ctx) {
			return Caller{}, ErrAnonymous
		}
		return Caller{}, nil
	})
	if p := permitOf(ctx); p != nil && err == nil {
		return p.admit()
	}
	return err
}
