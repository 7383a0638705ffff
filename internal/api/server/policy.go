package server

import (
	"context"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/state/auth"
)

// policy is the permission that a method requires from its caller while authentication is enabled.
type policy uint8

const (
	// denied is the policy of a method without a row in the table of RPCs. It applies even without authentication.
	denied policy = iota
	// public methods require nothing, and the caller is not identified.
	public
	// anybody admits callers without an identity, but refuses invalid tokens.
	anybody
	// anyUser requires a user.
	anyUser
	// admin requires the root role.
	admin
	// byRequest leaves the decision to authorise, which the handler calls with the decoded request.
	byRequest
)

// checkPolicy checks whether the caller may call m at all. It records the right in the call's permit, if there is one,
// which ends the call when the right is lost.
func (s *Server) checkPolicy(ctx context.Context, m *method) error {
	switch m.policy {
	case public, byRequest:
		return nil
	case denied:
		return rpcerror.Status(auth.ErrPermissionDenied)
	}
	// Of the methods that use the state, only those that a learner serves can do without a majority.
	f := freshnessFor(m.usesState && !m.learner || s.needsMajority(m, nil))
	who, err := s.confirmDenial(ctx, f, func() (caller, error) { return s.identifyFor(ctx, m.policy) })
	if err != nil {
		return rpcerror.Status(err)
	}
	if m.policy != anybody {
		permitOf(ctx).record(who, m.policy)
	}
	return nil
}

// identifyFor is identify, with an error unless the caller meets p by the users and roles that this member has now.
func (s *Server) identifyFor(ctx context.Context, p policy) (caller, error) {
	who, err := s.identify(ctx)
	switch {
	case err == nil && p == anyUser:
		err = who.users.AllowAnyUser(who.id)
	case err == nil && p == admin:
		err = who.users.AllowAdmin(who.id)
	}
	return who, err
}
