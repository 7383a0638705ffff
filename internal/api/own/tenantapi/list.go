package tenantapi

import (
	"context"
	"slices"

	"holdfast/internal/api/access"
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/tenancy"
	"holdfast/internal/holdfastpb"
)

// List serves Tenants.List.
func (s *Service) List(ctx context.Context, r *holdfastpb.TenantListRequest) (*holdfastpb.TenantListResponse, error) {
	if err := s.host.Access.ReadOwnIndex(ctx); err != nil {
		return nil, s.host.ReadFailed(err)
	}
	who, err := s.host.Access.IdentifyFor(ctx, access.AnyUser)
	if err != nil {
		return nil, rpcerror.Status(err)
	}
	seesAll := who.Users.AllowAdmin(who.ID) == nil
	statuses := slices.DeleteFunc(s.statuses(), func(t tenancy.Status) bool {
		wanted, visible := r.Name == "" || t.Name == r.Name, seesAll || t.Name == who.ID.Name
		return !wanted || !visible || who.Users.Tenant(t.Name) == nil // the last is a change since the read
	})
	if len(statuses) > 0 {
		addPeers(statuses, s.askPeers(ctx, listTimeout))
	}
	response := &holdfastpb.TenantListResponse{Header: s.host.CurrentHeader()}
	for _, t := range statuses {
		one, u := describe(who.Users, t.Tenant), t.Usage
		one.Usage = &holdfastpb.TenantUsage{
			Size: u.Size, Counting: !u.Counted, Leases: u.Leases, Watches: u.Watches,
			Rate: t.RecentRate, BurstUsed: u.Debt, Burst: tenancy.Burst(t.Limits),
		}
		one.Warnings = appendWarnings(nil, &t)
		response.Tenants = append(response.Tenants, one)
	}
	return response, nil
}

// statuses returns what this member knows about each tenant, by name. The watches at the other members are those of
// the last poll.
func (s *Service) statuses() []tenancy.Status {
	statuses := s.host.Node.Tenants().Statuses(s.host.Node.Watch().WatchersOf)
	if polled := s.polled.Load(); polled != nil {
		for i := range statuses {
			sumWatches(&statuses[i], *polled)
		}
	}
	return statuses
}
