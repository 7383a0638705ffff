package client

import (
	"strings"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// The commands that add a member name the settings of the others, but not those that describe one member.
func TestSettingsOfANewMember(t *testing.T) {
	archive := "--archive=" + t.TempDir()
	server := servertest.Start(t, archive, "--max-txn-ops=300", "--leader-priority=3")
	peer, endpoint := "--peer-urls=http://"+servertest.FreeAddress(t), "--endpoints="+server.Endpoint()
	t.Setenv("NO_COLOR", "1")
	added := atTerminal(t, 400, "", "member", "add", "new", "--learner", peer, endpoint)
	replaced := servertest.Run(t, "", "member", "replace", "default", "--name=new", "--wait=3s", peer, endpoint)
	for _, text := range []string{added.text, replaced.Stdout} {
		hasShared := strings.Contains(text, archive) && strings.Contains(text, "--max-txn-ops=300")
		if !hasShared || strings.Contains(text, "--leader-priority") || strings.Contains(text, "--data-dir") {
			t.Errorf("member add: %s\nmember replace: %+v", added.text, replaced)
		}
	}
}
