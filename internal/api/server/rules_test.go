package server

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/api/access"
)

var policyNames = map[access.Policy]string{
	access.Denied: "denied", access.Public: "public", access.Anybody: "anybody", access.AnyUser: "any-user",
	access.ByRequest: "by-request", access.Admin: "admin",
}

// ruleLine describes an RPC with its rule, and with what the server derives from that.
func ruleLine(s *Server, m *method) string {
	var traits []string
	for trait, has := range map[string]bool{
		"learner": m.Learner, "state": m.State, "audited": m.Audited, "waits": m.waits, "asks-all": m.AsksAll,
		"direct": m.direct != nil, "majority": s.needsMajority(m, nil), "current-users": m.freshness == access.Current,
		fmt.Sprintf("about=%q", m.About):         m.About != "",
		fmt.Sprintf("operation=%q", m.Operation): m.Operation != "",
	} {
		if has {
			traits = append(traits, trait)
		}
	}
	slices.Sort(traits)
	return strings.Join(append([]string{m.full, m.kind, policyNames[m.Policy]}, traits...), " ")
}

// testdata/rules.txt has all RPCs with their rules, so that a review sees each change of who may call what.
func TestRulesAreAsListed(t *testing.T) {
	text, err := os.ReadFile("testdata/rules.txt")
	if err != nil {
		t.Fatal(err)
	}
	listed := strings.Split(strings.TrimSpace(string(text)), "\n")
	s := New(newFakeNode(t), Options{})
	for _, m := range s.methods {
		line := ruleLine(s, m)
		if i := slices.Index(listed, line); i >= 0 {
			listed = slices.Delete(listed, i, i+1)
		} else {
			t.Errorf("testdata/rules.txt lacks: %s", line)
		}
	}
	for _, line := range listed {
		t.Errorf("no service registers: %s", line)
	}
}
