package server

import (
	"context"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/health"
	"holdfast/internal/cluster/tenancy"
	"holdfast/internal/lib/ident"
)

// This file applies the limits of tenants and the owners of leases to requests. Package tenancy decides about the
// limits, and package auth about the owners.

// checkLimits returns a gRPC status if a user's write or grant exceeds a limit of a tenant. It may wait.
func (s *Server) checkLimits(ctx context.Context, user string, request any) error {
	if s.node.Tenants().Fits(user, request) || s.node.Tenants().Check(user, request) == nil {
		return nil
	}
	// Another member may have just acknowledged a deletion or a higher limit.
	s.Access.CatchUp(ctx)
	return s.refuse(s.node.Tenants().Check(user, request))
}

// refuse records a refusal and returns its gRPC status. It returns nil for nil.
func (s *Server) refuse(r *tenancy.Refusal) error {
	if r == nil {
		return nil
	}
	s.node.Tenants().NoteRefusal(r)
	return rpcerror.AtLimit(r)
}

// checkLimit returns a gRPC status if the stream's user is a tenant that may not have another watch. It is certain and
// recorded only with mayWait.
func (w *watchCall) checkLimit(user string, mayWait bool) error {
	s := w.s
	if s.node.Auth().Snapshot().Tenant(user) == nil {
		return nil
	}
	r := s.node.Tenants().CheckWatch(user, w.stream.CountFor(user))
	switch {
	case r == nil:
		return nil
	case !mayWait:
		return r
	}
	s.Access.CatchUp(w.ctx)
	return s.refuse(s.node.Tenants().CheckWatch(user, w.stream.CountFor(user)))
}

// leaseOwner returns the owner of a lease. It is "" if the lease has none or does not exist.
func (s *Server) leaseOwner(id ident.LeaseID) string {
	l, _ := s.node.Leases().Get(id)
	return l.Owner
}

// mayLackOwner reports whether this member should catch up before it authorises a renewal. Another member may have just
// granted the lease to a tenant, and the state machine does not know who renews. An unhealthy member cannot catch up,
// and the renewals behind this one must not wait for that.
func (s *Server) mayLackOwner(id ident.LeaseID) bool {
	if s.node.Auth().Snapshot().TenantCount() == 0 {
		return false
	}
	_, exists := s.node.Leases().Get(id)
	state, _ := s.node.Health()
	return !exists && state.Fault == health.None
}
