package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// TenantLimit says that a tenant is near or at one of its limits. It is no finding: the limit does its job, and the
// cluster is well.
type TenantLimit struct {
	Tenant  string `json:"tenant"`
	Limit   string `json:"limit"` // size, rate, leases or watches
	Reached bool   `json:"reached"`
	Text    string `json:"text"`

	used int64
}

// shownTenantLimits is how many of them the status screen names.
const shownTenantLimits = 5

// tenantLimits merges the members' warnings, and keeps the worst for each limit of a tenant. Reached limits come first.
func tenantLimits(members []*member) (all []TenantLimit) {
	for _, m := range members {
		for _, w := range m.details.GetTenantWarnings() {
			all = append(all, TenantLimit{w.Tenant, w.Limit, w.Reached, w.Text, w.Used})
		}
	}
	byName := func(a, b TenantLimit) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Limit, b.Limit))
	}
	slices.SortFunc(all, func(a, b TenantLimit) int {
		return cmp.Or(byName(a, b), reachedFirst(a, b), cmp.Compare(b.used, a.used))
	})
	all = slices.CompactFunc(all, func(a, b TenantLimit) bool { return byName(a, b) == 0 })
	slices.SortStableFunc(all, reachedFirst)
	return all
}

func reachedFirst(a, b TenantLimit) int {
	switch {
	case a.Reached == b.Reached:
		return 0
	case a.Reached:
		return -1
	}
	return 1
}

func tenantCount(members []*member) (count int64) {
	for _, m := range members {
		count = max(count, m.details.GetTenants())
	}
	return count
}

// describeTenants returns the line about the tenants of a cluster that has some.
func describeTenants(count int64, limits []TenantLimit) string {
	parts := []string{fmt.Sprint(count)}
	for _, l := range limits[:min(len(limits), shownTenantLimits)] {
		parts = append(parts, l.Text)
	}
	if more := len(limits) - shownTenantLimits; more > 0 {
		parts = append(parts, fmt.Sprintf("\"holdfast tenant list\" shows %d more", more))
	}
	return strings.Join(parts, "; ")
}

// checkTenants reports the members of a shared cluster that do not compact by time. Any of them may become the leader,
// whose setting counts. A number of revisions bounds no bytes, and tenants may not compact.
func checkTenants(r *findingList, members []*member) {
	without := filter(members, func(m *member) bool { return m.metrics.compactsByTime.no() && !m.observer })
	if len(without) > 0 && tenantCount(members) > 0 {
		r.add("tenants-without-compaction", nil, "endpoints", without)
	}
}
