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
