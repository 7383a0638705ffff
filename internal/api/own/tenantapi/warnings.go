package tenantapi

import (
	"fmt"
	"maps"
	"time"

	"holdfast/internal/cluster/tenancy"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/metric"
)

// appendWarnings appends the warnings about a tenant to list.
func appendWarnings(list []*holdfastpb.TenantWarning, t *tenancy.Status) []*holdfastpb.TenantWarning {
	for _, w := range t.Warnings() {
		list = append(list, &holdfastpb.TenantWarning{
			Tenant: w.Tenant, Limit: w.Limit.String(), Used: w.Used, Allowed: w.Allowed, Reached: w.Reached,
			Text: w.String(),
		})
	}
	return list
}

// Report adds the tenants to the member's report for the overview.
func (s *Service) Report(details *holdfastpb.MemberDetails) {
	statuses := s.statuses()
	details.Tenants = int64(len(statuses))
	for i := range statuses {
		details.TenantWarnings = appendWarnings(details.TenantWarnings, &statuses[i])
	}
}

// reportMetrics names only the tenants that need attention, so that thousands of tenants add few series.
func (s *Service) reportMetrics(r metric.Report) {
	statuses := s.statuses()
	r.Gauge("holdfast_tenants", "The number of tenants.", float64(len(statuses)))
	for _, t := range statuses {
		for _, w := range t.Warnings() {
			r.Gauge("holdfast_tenant_limit_used_ratio",
				"The share of a limit that a tenant uses. Only for a tenant that is near or at that limit.",
				float64(w.Used)/float64(w.Allowed), "tenant", t.Name, "limit", w.Limit.String())
		}
		for limit, count := range t.Refusals {
			if count > 0 {
				r.Counter("holdfast_tenant_refused_total",
					"Requests that this member has refused at a limit of a tenant.",
					float64(count), "tenant", t.Name, "limit", tenancy.Limit(limit).String())
			}
		}
	}
}

// news turns warnings into events. Only one goroutine at a time may use it.
type news struct {
	told map[subject]told
}

type subject struct {
	tenant string
	limit  tenancy.Limit
}

type told struct {
	reached bool
	seen    time.Time // when there was last a warning
}

// forgetAfter is for how long a warning must have been absent to be news again. So a tenant that hovers at a threshold
// does not fill the record.
const forgetAfter = 10 * time.Minute

// report sends an event for each limit that a tenant has come near to, or has reached.
func (n *news) report(statuses []tenancy.Status, sink event.Sink) {
	now := time.Now()
	maps.DeleteFunc(n.told, func(_ subject, t told) bool { return now.Sub(t.seen) > forgetAfter })
	for _, t := range statuses {
		for _, w := range t.Warnings() {
			about := subject{w.Tenant, w.Limit}
			before, known := n.told[about]
			n.told[about] = told{before.reached || w.Reached, now}
			if !known || w.Reached && !before.reached {
				sink.Send(event.Event{
					Kind: event.Tenant, What: event.Textf("%s", w.String()), Topic: w.Tenant,
					Subject: fmt.Sprintf("tenant %s %v %v", w.Tenant, w.Limit, w.Reached),
				})
			}
		}
	}
}
