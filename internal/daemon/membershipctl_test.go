package daemon_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/cli/client"
	"holdfast/internal/cli/connect"
	"holdfast/internal/testkit/membertest"
)

// ctl runs a command of the client program.
func ctl(args ...string) (stdout, stderr string, code int) {
	var out, problems bytes.Buffer
	code = client.Main(connect.Version{}, append([]string{"etcdctl"}, args...), strings.NewReader(""), &out, &problems)
	return out.String(), problems.String(), code
}

// TestCommandsOverThreeMembers checks the commands that ask every member. They must find all
// members through one endpoint. It also checks move-leader.
func TestCommandsOverThreeMembers(t *testing.T) {
	t.Parallel()
	// The commands need real sockets. With this timeout, a busy machine causes no election between them.
	c := membertest.NewCluster(t, 3, "--election-timeout=5000")
	c.Start(c.Members...)
	c.Put(c.Client(c.Members[0]), "k", "v")
	one := "--endpoints=" + c.Members[0].ClientAddress
	var all []string
	for _, m := range c.Members {
		all = append(all, m.ClientAddress)
	}
	var status []struct {
		Endpoint string
		Status   struct {
			Header struct {
				MemberID uint64 `json:"member_id"`
			}
			Leader uint64
		}
	}
	out, problems, code := ctl(one, "endpoint", "status", "--cluster", "-w", "json")
	if err := json.Unmarshal([]byte(out), &status); err != nil || code != 0 || len(status) != 3 {
		t.Fatalf("%v, exit code %d: %s%s", err, code, out, problems)
	}
	leaders, endpoints := 0, []string{}
	for _, s := range status {
		if s.Status.Header.MemberID == s.Status.Leader {
			leaders++
		}
		endpoints = append(endpoints, strings.TrimPrefix(s.Endpoint, "http://"))
	}
	slices.Sort(endpoints)
	slices.Sort(all)
	if leaders != 1 || !slices.Equal(endpoints, all) {
		t.Errorf("%d leaders among %v", leaders, endpoints)
	}
	if out, problems, code = ctl(one, "endpoint", "health", "--cluster"); code != 0 || strings.Count(out, " is healthy: ") != 3 {
		t.Errorf("exit code %d: %s%s", code, out, problems)
	}
	out, problems, code = ctl(one, "endpoint", "hashkv", "--cluster", "--rev=2")
	hashes := map[string]bool{}
	for line := range strings.Lines(out) {
		_, hash, _ := strings.Cut(line, ", ")
		hashes[hash] = true
	}
	if code != 0 || strings.Count(out, "\n") != 3 || len(hashes) != 1 {
		t.Errorf("exit code %d: %s%s", code, out, problems)
	}
	if out, problems, code = ctl(one, "member", "list"); code != 0 || strings.Count(out, ", started, m") != 3 {
		t.Errorf("exit code %d: %s%s", code, out, problems)
	}

	old := c.Leader()
	to := c.Others(old)[0]
	target := fmt.Sprintf("%x", to.ID())
	out, problems, code = ctl("--endpoints="+to.ClientAddress, "move-leader", target)
	if code != 128 || !strings.HasPrefix(problems, "Error: no leader endpoint given at [") {
		t.Errorf("without the leader, exit code %d: %s%s", code, out, problems)
	}
	out, problems, code = ctl("--endpoints="+strings.Join(all, ","), "move-leader", target)
	if want := fmt.Sprintf("Leadership transferred from %x to %s\n", old.ID(), target); code != 0 || out != want {
		t.Errorf("exit code %d: %s%s", code, out, problems)
	}
	if now := c.Leader(); now != to {
		t.Errorf("%s leads, not %s", now.Name, to.Name)
	}
	old.Stop()
	out, problems, code = ctl("--endpoints="+to.ClientAddress, "endpoint", "health", "--cluster", "--command-timeout=2s")
	if code != 1 || strings.Count(out, " is healthy: ") != 2 || !strings.Contains(problems, old.ClientAddress+" is unhealthy: failed to commit proposal: ") {
		t.Errorf("with one gone, exit code %d: %s%s", code, out, problems)
	}
}
