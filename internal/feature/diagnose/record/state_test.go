package record

import (
	"strings"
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

func TestRoleChanges(t *testing.T) {
	voter, learner := []member.Member{{ID: 3, Name: "c"}}, []member.Member{{ID: 3, Name: "c", Learner: true}}
	observer := []member.Member{{ID: 3, Name: "c", Learner: true, Observer: true}}
	for _, x := range []struct {
		before, after []member.Member
		want          string
	}{
		{nil, observer, "became an observer"},
		{voter, observer, "became an observer"},
		{learner, observer, "became an observer"},
		{observer, voter, "became a voter"},
		{observer, observer, ""},
	} {
		got := ""
		State{Members: x.after}.ReportChanges(State{Members: x.before}, func(e event.Event) {
			got += strings.TrimPrefix(e.Subject, "3 ")
		})
		if got != x.want {
			t.Errorf("from %v to %v: %q, want %q", x.before, x.after, got, x.want)
		}
	}
}
