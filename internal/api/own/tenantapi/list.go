package tenantapi

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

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
		s.addPeers(ctx, statuses)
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

// statuses returns what this member knows about each tenant, by name.
func (s *Service) statuses() []tenancy.Status {
	return s.host.Node.Tenants().Statuses(s.host.Node.Watch().WatchersOf)
}

// CallTenants is the peer call that asks for the watches and refusals of tenants at a member.
const CallTenants = "tenants"

// localUsage is the part of a tenant's status that differs between members. The response of CallTenants is a JSON
// object with one for each tenant that has watches or refusals there.
type localUsage struct {
	Watches  int64
	Refusing []string // the names of limits
}

// UsageForPeer is the node.CallHandler of CallTenants.
func (s *Service) UsageForPeer(context.Context, string, []byte) ([]byte, error) {
	usages := map[string]localUsage{}
	for _, t := range s.statuses() {
		u := localUsage{Watches: t.Usage.Watches}
		for limit, refusing := range t.Refusing {
			if refusing {
				u.Refusing = append(u.Refusing, tenancy.Limit(limit).String())
			}
		}
		if u.Watches > 0 || len(u.Refusing) > 0 {
			usages[t.Name] = u
		}
	}
	return json.Marshal(usages)
}

// peerTimeout is how long List waits for another member.
const peerTimeout = time.Second

// addPeers adds the watches and refusals at the other members to statuses. It leaves out members that do not answer.
func (s *Service) addPeers(ctx context.Context, statuses []tenancy.Status) {
	if s.host.CallPeer == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	members, _ := s.host.Node.Members(ctx, false) // only a linearizable list can fail
	usages := make([]map[string]localUsage, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		if m.ID == s.host.Node.MemberID() {
			continue
		}
		asked.Go(func() {
			response, err := s.host.CallPeer(ctx, m.ID, CallTenants, nil)
			if err != nil || json.Unmarshal(response, &usages[i]) != nil {
				usages[i] = nil
			}
		})
	}
	asked.Wait()
	for _, ofMember := range usages {
		for i := range statuses {
			ofMember[statuses[i].Name].addTo(&statuses[i])
		}
	}
}

func (u localUsage) addTo(t *tenancy.Status) {
	t.Usage.Watches = max(t.Usage.Watches, u.Watches)
	for limit := range t.Refusing {
		t.Refusing[limit] = t.Refusing[limit] || slices.Contains(u.Refusing, tenancy.Limit(limit).String())
	}
}
