package e2e

import (
	"context"
	"os"
	"os/exec"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// TestNodeIntegration runs all calls of the npm package etcd3, which uses grpc-js, and checks the answers
// against its documentation.
func TestNodeIntegration(t *testing.T) { runNode(t, "calls.js", "etcd3") }

// TestNodeWindowsIntegration sends requests of the sizes around each flow-control window, from nghttp2 and from an old
// and the newest grpc-js.
func TestNodeWindowsIntegration(t *testing.T) {
	runNode(t, "windows.js", "old-grpc-js", "--max-request-bytes=4194304")
}

// runNode runs a script, which needs an npm package, against a member with flags.
func runNode(t *testing.T, script, needs string, flags ...string) {
	if _, err := exec.LookPath("node"); err != nil {
		t.Skip("it needs Node.js 26: scripts/needs.sh clients")
	}
	if _, err := os.Stat("testdata/node/node_modules/" + needs); err != nil {
		t.Skipf("it needs the npm package %s: npm install --prefix test/e2e/testdata/node --no-package-lock", needs)
	}
	t.Parallel()
	s := servertest.Start(t, flags...)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	words, err := exec.CommandContext(ctx, "node", "testdata/node/"+script, s.Endpoint()).CombinedOutput()
	if err != nil || string(words) != "all is well\n" {
		t.Errorf("%v\n%s", err, words)
	}
}
