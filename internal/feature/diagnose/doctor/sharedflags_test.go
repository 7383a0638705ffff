package doctor

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/internal/holdfastpb"
)

// A new member gets no value that only half of the members have, because that may be one member's own file.
func TestSharedFlags(t *testing.T) {
	for members, want := range map[string]string{
		"--a=1 --b=1":                 "[--a=1 --b=1] []",
		"--a=1 --b=1, --a=1 --b=2":    "[--a=1] [--b]",
		"--a=1 --b=1, --a=1":          "[--a=1] [--b]",
		"--a=1 --b=1, --a=2, --a=1":   "[--a=1] [--b]",
		"--a=1, --a=2 --b=1, --b=1, ": "[] [--a --b]",
	} {
		o := &holdfastpb.OverviewResponse{Members: []*holdfastpb.MemberReport{{}}} // one member is down
		for flags := range strings.SplitSeq(members, ",") {
			details := &holdfastpb.MemberDetails{SharedFlags: strings.Fields(flags)}
			o.Members = append(o.Members, &holdfastpb.MemberReport{Details: details})
		}
		if got := fmt.Sprint(SharedFlags(o)); got != want {
			t.Errorf("%s: got %s, want %s", members, got, want)
		}
	}
}
