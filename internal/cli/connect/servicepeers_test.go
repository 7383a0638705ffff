package connect

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"holdfast/internal/feature/diagnose/remedy"
)

// A command gets the service's peers only if it asks for that, names no cluster, and finds the local member down.
func TestPeersInsteadOfTheLocalMember(t *testing.T) {
	running, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()
	stopped, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil || stopped.Close() != nil {
		t.Fatal(err)
	}
	up, down := running.Addr().String(), stopped.Addr().String()
	dir, usual := t.TempDir(), serviceSettings
	defer func() { serviceSettings = usual }()
	serviceSettings = []string{filepath.Join(dir, "settings")}
	t.Setenv("XDG_CONFIG_HOME", dir)
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("list", "# the members\na=one:2480\ntwo:observer\n")
	const listed = "HOLDFAST_PEERS=a=one:2480,two:observer"
	for name, c := range map[string]struct {
		settings, local, flag string
		asks                  bool
		want                  string
	}{
		"down":            {listed, down, "", true, "one:2479,two:2379"},
		"a file":          {"HOLDFAST_PEERS_FILE=" + filepath.Join(dir, "list"), down, "", true, "one:2479,two:2379"},
		"up":              {listed, up, "", true, up},
		"a named cluster": {listed, down, "--endpoints=" + down, true, down},
		"another command": {listed, down, "", false, down},
		"no list":         {"", down, "", true, down},
		"one member":      {"HOLDFAST_PEERS=one", down, "", true, down},
	} {
		write("settings", c.settings)
		var said strings.Builder
		cmd := &cobra.Command{Use: "holdfast"}
		cmd.SetErr(&said)
		f := NewProgram(cmd)
		f.AsksPeers, f.Globals.endpoints = c.asks, []string{c.local}
		if err := cmd.ParseFlags(strings.Fields(c.flag)); err != nil {
			t.Fatal(err)
		}
		to, err := f.Connector(cmd)
		if err != nil {
			t.Fatal(err)
		}
		got, replaced := strings.Join(to.Spec.Endpoints, ","), c.want != c.local
		if got != c.want || strings.Contains(said.String(), "its peers are asked") != replaced {
			t.Errorf("%s: the endpoints are %s, and it says %q", name, got, &said)
		}
		if replaced && (to.DefaultEndpoint || to.PeerList != remedy.Yes || strings.Join(to.Flags, " ") != "--endpoints="+c.want) {
			t.Errorf("%s: advice gets the flags %v", name, to.Flags)
		}
	}
}
