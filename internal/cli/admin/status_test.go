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
	got := incidentLines(incidents, terminal.Screen{})
	if !strings.Contains(got, "earlier   crashed, deletions\n") || strings.Count(got, "sentence") != shownIncidents {
		t.Errorf("the lines are:%s", got)
	}
}
