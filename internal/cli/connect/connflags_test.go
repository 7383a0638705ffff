package connect

import (
	"slices"
	"testing"

	"github.com/spf13/cobra"
)

// TestPrintedCommandKeepsItsLogin: in the same environment, the printed flags give the same user and password.
func TestPrintedCommandKeepsItsLogin(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	apply := func(args []string) (*Globals, []string) {
		g, cmd := &Globals{}, &cobra.Command{}
		g.Register(cmd.Flags())
		if err := cmd.ParseFlags(args); err != nil || g.ApplySettings(cmd) != nil {
			t.Fatalf("%q is refused: %v", args, err)
		}
		return g, g.ConnectionFlags(cmd)
	}
	t.Setenv("HOLDFASTCTL_USER", "ann:secret")
	_, printed := apply(nil)
	if again, _ := apply(printed); again.User != "ann:secret" {
		t.Errorf("with %q, the login is %q", printed, again.User)
	}
	if _, printed := apply([]string{"--user=bob:other"}); !slices.Equal(printed, []string{"--user=bob"}) {
		t.Errorf("for another user: %q", printed)
	}
}
