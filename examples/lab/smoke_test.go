package main

import (
	"strings"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// TestSmoke is the test of "make test" that starts the binary. The lab writes, reads and watches. The binary's own
// commands then write a key, which is still there after a kill.
func TestSmoke(t *testing.T) {
	// A busy machine cannot keep a lease of two seconds alive, so those tasks are left to TestLabIntegration.
	all := tasks
	t.Cleanup(func() { tasks = all })
	tasks = nil
	for _, task := range all {
		if !strings.HasPrefix(task.title, "Reserve a host") && !strings.HasSuffix(task.title, "use the printer") {
			tasks = append(tasks, task)
		}
	}
	server := servertest.Start(t)
	if got := inGo(t, "--endpoint", strings.TrimPrefix(server.Endpoint(), "http://")); got.code != 0 {
		t.Fatalf("the lab ended with %d: %s\nafter this output:\n%s", got.code, got.stderr, got.stdout)
	}
	endpoints := "--endpoints=" + server.Endpoint()
	if got := servertest.Run(t, "", endpoints, "put", "smoke", "test"); got.Code != 0 {
		t.Fatalf("put: %+v", got)
	}
	server.Kill()
	server.Restart()
	if got := servertest.Run(t, "", endpoints, "get", "smoke"); got.Stdout != "smoke\ntest\n" {
		t.Errorf("get after a kill: %+v", got)
	}
}
