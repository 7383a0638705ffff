package migration

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestNamesForgeNoLinesInTheReport(t *testing.T) {
	const name = "a\nFORGED\x1b[2J\u009b\rFORGED"
	var report strings.Builder
	cmd := &cobra.Command{}
	cmd.SetOut(&report)
	_ = (&verifyReport{Total: 1, Differences: []difference{{"user", name, name}}}).print(cmd)
	if text := report.String(); strings.Contains(text, "\nFORGED") || strings.Contains(text, "\x1b") {
		t.Errorf("verify shows %q", text)
	}
}
