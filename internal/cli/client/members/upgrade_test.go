package members

import (
	"strings"
	"testing"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
)

// A raise cannot be undone, so --to=0 must not mean the newest version.
func TestUpgradeToZero(t *testing.T) {
	cmd := upgradeFinishCommand(&connect.Program{Globals: &connect.Globals{}})
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	var said strings.Builder
	cmd.SetErr(&said)
	cmd.SetArgs([]string{"--to=0"})
	if err := cmd.Execute(); cmdline.ExitCode(err) != cmdline.ExitBadArguments || !strings.Contains(said.String(), "no cluster format version 0") {
		t.Errorf("the command ends with %v and says %q", err, said.String())
	}
}
