package server

import (
	"context"
	"errors"

	"holdfast/internal/cluster/tombstone"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// AddTombstone proposes the tombstone of the named user, if that is a tenant. Call it before the command that
// removes the tenant. A failure between the two then leaves a tenant with a tombstone, which does no harm, and never a
// removed tenant without one. The reply has the state machine's refusal, if there is one.
func (h *Host) AddTombstone(ctx context.Context, name string) (machine.Reply, error) {
	return h.s.addTombstone(ctx, name)
}

func (s *Server) addTombstone(ctx context.Context, name string) (machine.Reply, error) {
	// Another member may have just added the tenant, or deleted an earlier tombstone.
	if err := s.Access.ReadOwnIndex(ctx); err != nil {
		return machine.Reply{}, s.readFailed(err)
	}
	users := s.node.Auth().Snapshot()
	tenant := users.Tenant(name)
	if tenant == nil {
		return machine.Reply{}, nil
	}
	role := tombstone.Tombstone{Name: name, Prefix: tenant.Prefix}.Role()
	c := command.AuthChange{Op: command.RoleAdd, Role: role}
	reply, err := proposeReply(ctx, s, command.KindAuth, &c, command.AppendAuthChange(nil, &c))
	if errors.Is(reply.Err, auth.ErrRoleExists) { // an earlier attempt has got this far
		return machine.Reply{}, nil
	}
	return reply, err
}
