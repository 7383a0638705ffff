package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// Operators upgrade their commands before or after their members, and a member refuses a request with a field that it
// does not know. What a release's command can do with that release's member must work with either of them replaced.
func TestCommandsAgainstReleaseIntegration(t *testing.T) {
	t.Parallel()
	released, built := os.Getenv("HOLDFAST_RELEASED"), servertest.Binary(t)
	if released == "" {
		t.Skip("it needs the binary of a release; make upgrade runs it")
	}
	lacking := failedCommands(t, released, released)
	if len(lacking) > len(everydayCommands)/2 {
		t.Fatalf("the release cannot run these commands, although the first release had most: %q", lacking)
	}
	t.Logf("the release cannot run: %q", lacking)
	for name, failed := range map[string]map[string]string{
		"this build's command at the release's member": failedCommands(t, built, released),
		"the release's command at this build's member": failedCommands(t, released, built),
	} {
		for line, output := range failed {
			if _, lacks := lacking[line]; !lacks {
				t.Errorf("%s: %q fails: %s", name, line, output)
			}
		}
	}
}

// everydayCommands succeed in this order at a new member.
var everydayCommands = []string{
	"put /a/b c", "get /a/ --prefix", "get /a/b --at=2", "ls /a/", "du", "find b", "history /a/b", "export /a/",
	"export /a/ folder", "load folder/current/ /copy/", "backup backups", "del /a/b", "undelete /a/b --yes",
	"backup backups --keep=2", "snapshot save saved.db", "lease grant 60", "lease list", "lock door true",
	"register /service up -- true", "member list", "user list", "auth status", "tenant list", "alarm list",
	"endpoint status", "endpoint health", "endpoint hashkv", "upgrade status", "top --since=1m",
	"events", "events --incidents", "events --limit=1", "events -w json", "compaction 3", "defrag --purge",
}

// failedCommands runs everydayCommands with one binary at a member of another. It returns the output of each line that
// has failed.
func failedCommands(t *testing.T, command, member string) map[string]string {
	t.Helper()
	m := servertest.Members(t, 1)[0]
	m.Through = instead(member)
	defer servertest.StartCluster(t, []servertest.Member{m})[0].Stop()
	dir, failed := t.TempDir(), map[string]string{}
	for _, line := range everydayCommands {
		cmd := exec.CommandContext(t.Context(), command, strings.Fields("--endpoints="+m.Client+" "+line)...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			failed[line] = string(out)
		}
	}
	return failed
}
