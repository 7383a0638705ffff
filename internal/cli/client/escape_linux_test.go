package client

import (
	"strings"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// TestNamesForgeNoLines checks that no name of a key, user or role begins a line at a terminal or
// sends it an escape sequence.
func TestNamesForgeNoLines(t *testing.T) {
	endpoint := "--endpoints=" + servertest.Start(t).Endpoint()
	t.Setenv("NO_COLOR", "1")
	const name = "a\nFORGED\x1b[2J\u009b\rFORGED"
	lease := strings.Fields(atTerminal(t, 200, "", "lease", "grant", "600", endpoint).text)[1]
	atTerminal(t, 200, "", "put", "--lease="+lease, name, "value", endpoint)
	atTerminal(t, 200, "", "put", "plain", name, endpoint)
	check := func(args ...string) {
		t.Helper()
		s := atTerminal(t, 200, "", append(args, endpoint)...)
		if s.code != 0 || !strings.Contains(s.text, "FORGED") || strings.Contains(s.text, "\nFORGED") || strings.ContainsAny(s.text, "\x1b\r\u009b") {
			t.Errorf("%q ends with %d and shows %q", args, s.code, s.text)
		}
	}
	check("user", "add", name, "--no-password")
	check("role", "add", name)
	check("user", "grant-role", name, name)
	atTerminal(t, 200, "", "role", "grant-permission", name, "read", name, "--prefix", endpoint)
	for _, args := range [][]string{
		{"get", name}, {"ls"}, {"find", "forged"}, {"du"}, {"history", name}, {"history", "plain", "--value"},
		{"user", "list"}, {"user", "get", name}, {"user", "get", name, "--detail"}, {"role", "list"}, {"role", "get", name},
		{"lease", "timetolive", lease, "--keys"},
	} {
		check(args...)
		check(append(args, "--write-out=table")...)
	}
	check("user", "list", "--write-out=json")
	atTerminal(t, 200, "", "del", name, endpoint)
	check("undelete", "--prefix", "a", "--at=3", "--yes")
}
