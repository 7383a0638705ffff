package e2e

import (
	"context"
	"os/exec"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// TestPython runs all calls of Debian's python3-etcd3 and checks the answers against its
// documentation.
func TestPython(t *testing.T) {
	t.Parallel()
	checkWithPython(t, "testdata/calls.py")
}

// TestPythonLeasesIntegration checks the leases and locks of python3-etcd3: they have a TTL, can be refreshed and
// released, wait for another holder, and end with a dead one. It runs alone, because it keeps a lease of 2 s alive.
func TestPythonLeasesIntegration(t *testing.T) { checkWithPython(t, "testdata/leases.py") }

// checkWithPython runs a script against a new server.
func checkWithPython(t *testing.T, script string) {
	const python = "/usr/bin/python3"
	if exec.Command(python, "-c", "import etcd3").Run() != nil {
		t.Skip(needsClients)
	}
	s := servertest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	words, err := exec.CommandContext(ctx, python, script, s.Endpoint()).CombinedOutput()
	if err != nil || string(words) != "all is well\n" {
		t.Errorf("%v\n%s", err, words)
	}
}
