package doctor

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/holdfastpb"
)

// withTenants returns the summary of a cluster whose members compact by a period, and report details.
func withTenants(period int, details ...*holdfastpb.MemberDetails) *Summary {
	var probes []*probe
	for i, d := range details {
		id, name := uint64(i+1), fmt.Sprint("m", i+1)
		probes = append(probes, answered(name, id,
			fmt.Sprint(`holdfast_setting{name="auto-compaction-retention"} `, period)))
		probes[i].details = d
		probes[0].memberList = append(probes[0].memberList, &pb.Member{ID: id, Name: name, ClientURLs: []string{name}})
	}
	return summarize(factsOf(probes...))
}

// The summary names each limit once, with the worst that a member reports, and the verdict stays as it is.
func TestTenantsAtTheirLimits(t *testing.T) {
	t.Parallel()
	warning := func(tenant string, used int64) *holdfastpb.TenantWarning {
		return &holdfastpb.TenantWarning{Tenant: tenant, Limit: "watches", Used: used, Reached: used == 10,
			Text: fmt.Sprint(tenant, " has ", used)}
	}
	report := func(warnings ...*holdfastpb.TenantWarning) *holdfastpb.MemberDetails {
		return &holdfastpb.MemberDetails{Tenants: 30, TenantWarnings: warnings}
	}
	calm := withTenants(3600, report(), report(), report())
	busy := withTenants(3600,
		report(warning("a", 8), warning("b", 8), warning("z", 9)),
		report(warning("a", 9), warning("z", 10)),
		report(warning("c", 8), warning("d", 8), warning("e", 8), warning("f", 8)))
	want := Fact{"Tenants", `30; z has 10; a has 9; b has 8; c has 8; d has 8; "holdfast tenant list" shows 2 more`}
	if !slices.Contains(busy.Facts, want) || len(busy.TenantLimits) != 7 {
		t.Errorf("the facts are %v, and the limits %v", busy.Facts, busy.TenantLimits)
	}
	if !reflect.DeepEqual(busy.Verdict, calm.Verdict) || !reflect.DeepEqual(busy.Findings, calm.Findings) {
		t.Errorf("the limits have changed %+v into %+v", calm, busy)
	}
	for _, fact := range withTenants(3600, &holdfastpb.MemberDetails{}).Facts {
		if fact.Name == "Tenants" {
			t.Errorf("a cluster without tenants has the fact %v", fact)
		}
	}
}

func TestTenantsWithoutCompaction(t *testing.T) {
	t.Parallel()
	const id = "tenants-without-compaction"
	shared := &holdfastpb.MemberDetails{Tenants: 1}
	expect(t, withTenants(0, shared, shared).Findings, id,
		"The cluster has tenants, but there is no compaction by time at m1 and m2.")
	absent(t, withTenants(60, shared).Findings, id)
	absent(t, withTenants(0, &holdfastpb.MemberDetails{}).Findings, id)
}
