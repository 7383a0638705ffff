package browseapi

import (
	"cmp"
	"context"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
)

// Can serves Browse.Can: it reports whether a user, by default the caller, may read or write an interval of keys, and
// through which roles. Only root may ask about others. Open means that authentication is disabled.
func (b *Service) Can(ctx context.Context, r *holdfastpb.CanRequest) (*holdfastpb.CanResponse, error) {
	if len(r.Key) == 0 {
		return nil, rpcerror.Status(command.ErrEmptyKey)
	}
	name := r.User
	users, err := b.host.UsersIfAllowed(ctx, func(_ *auth.Snapshot, caller string) bool {
		name = cmp.Or(name, caller)
		return name == caller
	})
	if err != nil {
		return nil, err
	}
	response := &holdfastpb.CanResponse{Header: b.host.CurrentHeader()}
	if !users.Enabled() {
		response.Allowed, response.Open = true, true
		return response, nil
	}
	name = cmp.Or(name, auth.Root) // only the root role gets here without a name
	grant, err := users.Grant(name, r.Write, command.NewInterval(r.Key, r.RangeEnd))
	if err != nil {
		return nil, rpcerror.Status(err)
	}
	response.Allowed, response.Roles, response.Together, response.Partly = grant.Allowed, grant.Roles, grant.Together, grant.Partly
	return response, nil
}
