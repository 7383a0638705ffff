package admin

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/terminal"
	"holdfast/internal/feature/diagnose/doctor"
)

// TestStatusNamesAWarning: the first line has the cause, and the list below does not repeat it.
func TestStatusNamesAWarning(t *testing.T) {
	cmd := new(cobra.Command)
	cmd.SetOut(new(strings.Builder))
	var s doctor.Summary
	s.Verdict = doctor.Verdict{Health: doctor.Warnings, Sentence: "All 3 voting members are up."}
	s.Findings = []doctor.Finding{
		{ID: "disk", Severity: doctor.Warning, Sentence: "The disk of m1 is nearly full."},
		{ID: "archive", Severity: doctor.Warning, Sentence: "The archive is behind."},
	}
	want := "WARNING: The disk of m1 is nearly full. All 3 voting members are up.\n\n- The archive is behind.\n"
	if got := statusScreen(cmd, &s); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestStatusNamesEarlierIncidents(t *testing.T) {
	var incidents []doctor.Incident
	for _, kind := range []string{"crashed", "deletions", "slow", "errors", "paused", "expiries", "refused"} {
		incidents = append(incidents, doctor.Incident{Kind: kind, Text: "sentence"})
	}
	got := incidentLines(incidents, shownIncidents+1, terminal.Screen{})
	if !strings.Contains(got, "earlier   crashed, deletions\n") || strings.Count(got, "sentence") != shownIncidents {
		t.Errorf("the lines are:%s", got)
	}
}

// The failures of strangers do not displace an accident.
func TestStatusKeepsAccidentBesideErrors(t *testing.T) {
	var incidents []doctor.Incident
	for _, kind := range []string{"deletions", "crashed", "slow", "paused", "errors", "errors", "errors"} {
		incidents = append(incidents, doctor.Incident{Kind: kind, Text: "about " + kind})
	}
	got := incidentLines(incidents, shownIncidents+1, terminal.Screen{})
	if !strings.Contains(got, "earlier   errors\n") || !strings.Contains(got, "about deletions") {
		t.Errorf("the lines are:%s", got)
	}
}

// A busy machine has more incidents. They must not push the verdict of a lost majority off the screen.
func TestStatusFitsOneScreen(t *testing.T) {
	cmd := new(cobra.Command)
	cmd.SetOut(new(strings.Builder))
	var s doctor.Summary
	s.Verdict = doctor.Verdict{Health: doctor.Unavailable, Source: "m1", Steps: make([]doctor.Step, 5), Next: "status"}
	s.Members, s.Facts = make([]doctor.Member, 3), make([]doctor.Fact, 5)
	for range 8 {
		s.Incidents = append(s.Incidents, doctor.Incident{Kind: "slow", Text: "sentence"})
		if got := statusScreen(cmd, &s); strings.Count(got, "\n") > 28 || !strings.Contains(got, "sentence") {
			t.Fatalf("the screen is:\n%s", got)
		}
	}
}
