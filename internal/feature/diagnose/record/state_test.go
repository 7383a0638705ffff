package record

import (
	"testing"

	"holdfast/internal/lib/event"
	"holdfast/internal/state/member"
)

// Members report a promotion with one subject, so that the story has it once, even if one has missed the learner.
func TestQuickPromotion(t *testing.T) {
	var subjects []string
	sink := func(e event.Event) { subjects = append(subjects, e.Subject) }
	promoted := State{Members: []member.Member{{ID: 3}}}
	promoted.ReportChanges(State{}, sink)
	promoted.ReportChanges(State{Members: []member.Member{{ID: 3, Learner: true}}}, sink)
	if len(subjects) != 2 || subjects[0] != subjects[1] {
		t.Errorf("the subjects are %q", subjects)
	}
}
