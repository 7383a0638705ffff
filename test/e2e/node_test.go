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
func TestNodeIntegration(t *testing.T) {
	if _, err := exec.LookPath("node"); err != nil {
		t.Skip("it needs Node: apt install nodejs npm")
	}
	if _, err := os.Stat("testdata/node/node_modules/etcd3"); err != nil {
		t.Skip("it needs the npm package etcd3: npm install --prefix test/e2e/testdata/node --no-package-lock")
	}
	t.Parallel()
	s := servertest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	words, err := exec.CommandContext(ctx, "node", "testdata/node/calls.js", s.Endpoint()).CombinedOutput()
	if err != nil || string(words) != "all is well\n" {
		t.Errorf("%v\n%s", err, words)
	}
}
