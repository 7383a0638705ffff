package client

import (
	"strings"
	"testing"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/testkit/servertest"
)

func TestMembersByName(t *testing.T) {
	s := servertest.Start(t)
	fields := strings.Split(ask(s.Endpoint(), "member", "list").stdout, ", ")
	id, name, peerURL := fields[0], fields[2], fields[3]
	for _, c := range []struct {
		command string
		code    int
		want    string
	}{
		{"member update " + name + " --peer-urls=" + peerURL, 0, id + " updated"},
		{"member update " + id + " --peer-urls=" + peerURL, 0, id + " updated"},
		{"move-leader " + name, 0, "to " + id},
		{"member promote " + name, cmdline.ExitFailed, "can only promote a learner"},
		{"member remove nobody", cmdline.ExitBadArguments, `no member has the name or ID "nobody"; the members are "` + name + `"`},
		{"member remove abc", cmdline.ExitFailed, "member not found"},
	} {
		if got := ask(s.Endpoint(), strings.Fields(c.command)...); got.code != c.code || !strings.Contains(got.stdout+got.stderr, c.want) {
			t.Errorf("%s: code %d, want %d and %q in\n%s%s", c.command, got.code, c.code, c.want, got.stdout, got.stderr)
		}
	}
}
