package doctor

import (
	"fmt"
	"strings"
	"testing"
)

// In a joint configuration the former voters count, although the list of members shows them as observers.
func TestJointConfiguration(t *testing.T) {
	t.Parallel()
	s := newSites()
	for i, r := range s.Members {
		r.Member.IsLearner, r.Member.IsObserver = i < 3, i < 3
		r.Details.Voters, r.Details.OutgoingVoters = []uint64{4}, []uint64{1, 2, 3, 4}
	}
	s.Header.MemberId = 4
	if got := idsOf(Summarize(s.OverviewResponse, nil)); strings.Contains(got, "no-quorum") {
		t.Errorf("while all run, the findings are %s", got)
	}
	s.lose(0, 1, 2)
	s.loseLeader(3)
	v := Summarize(s.OverviewResponse, nil).Verdict
	counted := v.Finding == "no-quorum" && strings.Contains(v.Sentence, "Only 1 of 4 voting members")
	if steps := fmt.Sprint(v.Steps); !counted || !strings.Contains(steps, adviceJoint+"Bring m1, m2 and m3 back") {
		t.Errorf("the verdict is %+v", v)
	}
}
