package client

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// A terminal gets the manual's terms and correct plurals. A pipe gets the words that the manual of 0.8.0 shows.
func TestWordingAtTerminalAndInPipe(t *testing.T) {
	endpoint := "--endpoints=" + servertest.Start(t).Endpoint()
	file := filepath.Join(t.TempDir(), "keys.yaml")
	if err := os.WriteFile(file, []byte("prefix: /a/\nkeys:\n  /a/b: c\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args           []string
		current, piped string
	}{
		{[]string{"upgrade", "status", endpoint}, "cluster format version is", "has machine version"},
		{[]string{"load", "--dry-run", file, endpoint}, "create 1 key,", "create 1 keys,"},
	} {
		if s := atTerminal(t, 400, "", c.args...); !strings.Contains(s.text, c.current) {
			t.Errorf("%q shows %q, want %q", c.args, s.text, c.current)
		}
		if r := servertest.Run(t, "", c.args...); !strings.Contains(r.Stdout, c.piped) {
			t.Errorf("%q gives a script %+v, want %q", c.args, r, c.piped)
		}
	}
}
