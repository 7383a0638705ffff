package main

import (
	"strings"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// TestSmoke is the test of "make test" that starts the binary. The lab writes, reads, watches, and uses leases and
// locks. The binary's own commands then write a key, which is still there after a kill.
func TestSmoke(t *testing.T) {
	t.Parallel()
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
