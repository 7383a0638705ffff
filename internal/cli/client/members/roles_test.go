package members

import (
	"testing"

	"holdfast/internal/holdfastpb"
)

// A joining member that --voters leaves out must not become a voter later.
func TestVotersLeaveOutLearner(t *testing.T) {
	members := []*holdfastpb.Member{{Id: 1, Name: "a"}, {Id: 2, IsLearner: true},
		{Id: 3, Name: "c", IsLearner: true, IsObserver: true}}
	steps, err := (&roleChange{voters: []string{"a"}}).nextSteps(members)
	if err != nil || len(steps) != 1 || steps[0].Id != 2 || steps[0].Operation != holdfastpb.Operation_MAKE_OBSERVER {
		t.Errorf("with --voters the steps are %v, %v", steps, err)
	}
	if steps, err := (&roleChange{observers: []string{"c"}}).nextSteps(members); err != nil || len(steps) != 0 {
		t.Errorf("without --voters the steps are %v, %v", steps, err)
	}
}

// Success needs a majority of the new voters that has left the joint configuration.
func TestVotersServeAlone(t *testing.T) {
	members := []*holdfastpb.Member{{Id: 1, IsLearner: true}, {Id: 4}, {Id: 3}, {Id: 2}}
	type details = holdfastpb.MemberDetails
	done := &details{Voters: []uint64{2, 3, 4}}
	before := &details{Voters: []uint64{1, 2, 3, 4}}
	joint := &details{Voters: done.Voters, OutgoingVoters: before.Voters}
	for name, c := range map[string]struct {
		reported [4]*details // nil for a silent member
		want     bool
	}{
		"all have applied it":       {[4]*details{done, done, done, done}, true},
		"a majority has":            {[4]*details{nil, done, nil, done}, true},
		"only the former leader":    {[4]*details{done, joint, joint, joint}, false},
		"one of the voters":         {[4]*details{done, done, joint, nil}, false},
		"the others are far behind": {[4]*details{done, done, before, before}, false},
	} {
		var reports []*holdfastpb.MemberReport
		for i, d := range c.reported {
			reports = append(reports, &holdfastpb.MemberReport{Member: members[i], Details: d})
		}
		if got := votersServeAlone(members, reports); got != c.want {
			t.Errorf("%s: the result is %v", name, got)
		}
	}
}
