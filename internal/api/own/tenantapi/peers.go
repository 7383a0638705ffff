package tenantapi

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"holdfast/internal/cluster/tenancy"
)

// This file learns from the other members what only they know about a tenant.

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

// How long to wait for another member. The poll shares a goroutine with work that is due each second.
const (
	listTimeout = time.Second
	pollTimeout = 500 * time.Millisecond
)

// poll learns the watches at the other members, for reports, metrics and events. A member at which no tenant watches
// asks nobody, because the others report the sum.
func (s *Service) poll() {
	var usages []map[string]localUsage
	watchesHere := func(t tenancy.Status) bool { return t.Usage.Watches > 0 && t.Limits.Watches > 0 }
	if slices.ContainsFunc(s.statuses(), watchesHere) {
		usages = s.askPeers(context.Background(), pollTimeout)
	}
	s.polled.Store(&usages)
}

// askPeers returns the responses of the other members. It leaves out members that do not answer.
func (s *Service) askPeers(ctx context.Context, timeout time.Duration) []map[string]localUsage {
	if s.host.CallPeer == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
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
	return usages
}

// addPeers adds the watches and refusals at the other members to the statuses of this one.
func addPeers(statuses []tenancy.Status, usages []map[string]localUsage) {
	for i := range statuses {
		t := &statuses[i]
		sumWatches(t, usages)
		for _, ofMember := range usages {
			ofMember[t.Name].addTo(t)
		}
	}
}

// sumWatches sets t.AllWatches and t.MostWatches. t.Usage has the watches at this member.
func sumWatches(t *tenancy.Status, usages []map[string]localUsage) {
	t.AllWatches, t.MostWatches = t.Usage.Watches, t.Usage.Watches
	for _, ofMember := range usages {
		watches := ofMember[t.Name].Watches
		t.AllWatches, t.MostWatches = t.AllWatches+watches, max(t.MostWatches, watches)
	}
}

func (u localUsage) addTo(t *tenancy.Status) {
	t.Usage.Watches = max(t.Usage.Watches, u.Watches)
	for limit := range t.Refusing {
		t.Refusing[limit] = t.Refusing[limit] || slices.Contains(u.Refusing, tenancy.Limit(limit).String())
	}
}
