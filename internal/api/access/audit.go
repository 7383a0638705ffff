package access

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"weak"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"holdfast/internal/state/changelog"
	"holdfast/internal/state/command"
)

// callerCache remembers the callers of the connections that were last active, so that commands of one
// connection share a Caller.
type callerCache [256]atomic.Pointer[cachedCaller]

type cachedCaller struct {
	from weak.Pointer[peer.Peer] // it is a part of the connection, which must not stay because of this
	command.Caller
}

// CallerOf returns the user, address and certificate name of a request, for the audit trail (the changelog), or nil
// while that is disabled. The result is cached by the low byte of the client's port, so that the requests of one
// connection share it.
func (c *Control) CallerOf(ctx context.Context, user string) *command.Caller {
	if !c.o.Audit.ChangelogEnabled() {
		return nil
	}
	from, ok := peer.FromContext(ctx)
	if !ok || from.Addr == nil {
		return &command.Caller{User: user}
	}
	port := 0
	if tcp, ok := from.Addr.(*net.TCPAddr); ok {
		port = tcp.Port
	}
	slot := &c.callers[uint8(port)]
	if cached := slot.Load(); cached != nil && cached.from.Value() == from && cached.User == user {
		return &cached.Caller
	}
	cached := &cachedCaller{from: weak.Make(from), Caller: command.Caller{User: user, Address: from.Addr.String()}}
	if IsLocal(ctx) {
		cached.Through = "gateway"
	}
	if info, ok := from.AuthInfo.(credentials.TLSInfo); ok && len(info.State.VerifiedChains) > 0 {
		cached.Certificate = c.o.Naming.Name(info.State.VerifiedChains[0][0])
	}
	slot.Store(cached)
	return &cached.Caller
}

// auditLogin records a login that needs no entry of the log.
func (c *Control) auditLogin(ctx context.Context, method, user string) {
	if caller := c.CallerOf(ctx, user); caller != nil {
		c.o.Audit.Notice(changelog.Notice{Caller: *caller, Method: method, Request: fmt.Sprintf("user:%q", user)})
	}
}

// Audit is the cluster's record of changes and their callers (the changelog).
type Audit interface {
	// ChangelogEnabled reports whether the cluster records callers, refused requests and logins. It is
	// called for each change and must be cheap.
	ChangelogEnabled() bool
	// Notice records a refused request, or a login that needs no entry of the log. It must not block.
	Notice(n changelog.Notice)
}
