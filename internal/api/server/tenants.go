package server

import (
	"cmp"
	"context"
	"errors"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/health"
	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/tenancy"
	"holdfast/internal/lib/ident"
)

// This file applies the limits of tenants and the owners of leases to requests. Package tenancy decides about the
// limits, and package auth about the owners.

// claimLimits claims room for a user's write or grant within the limits of tenants. It may wait. The caller must
// release the claim when it has the outcome. The error is a gRPC status.
func (s *Server) claimLimits(ctx context.Context, user string, request any) (tenancy.Claim, error) {
	if claim, ok := s.node.Tenants().TryClaim(user, request); ok {
		return claim, nil
	}
	// Without a majority, the writes that it waits for would take their turns to time out.
	limited, cancel := context.WithTimeout(ctx, s.o.RequestTimeout)
	defer cancel()
	claim, err := s.node.Tenants().Claim(limited, user, request)
	if _, refused := errors.AsType[*tenancy.Refusal](err); refused {
		s.Access.CatchUp(ctx) // another member may have just acknowledged a deletion or a higher limit
		claim, err = s.node.Tenants().Claim(limited, user, request)
	}
	if r, refused := errors.AsType[*tenancy.Refusal](err); refused {
		return claim, s.refuse(r)
	}
	if err != nil {
		return claim, rpcerror.ProposalFailed(cmp.Or(ctx.Err(), node.ErrTimeout))
	}
	return claim, nil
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
