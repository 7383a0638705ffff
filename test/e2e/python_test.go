package e2e

import (
	"context"
	"os/exec"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// TestPython runs all calls of Debian's python3-etcd3 and checks the answers against its
// documentation. It also checks its leases and locks: they have a TTL, can be refreshed and
// released, wait for another holder, and end with a dead one.
func TestPython(t *testing.T) {
	t.Parallel()
	const python = "/usr/bin/python3"
	if exec.Command(python, "-c", "import etcd3").Run() != nil {
		t.Skip(needsClients)
	}
	for _, script := range []string{"testdata/calls.py", "testdata/leases.py"} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			s := servertest.Start(t)
			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			defer cancel()
			words, err := exec.CommandContext(ctx, python, script, s.Endpoint()).CombinedOutput()
			if err != nil || string(words) != "all is well\n" {
				t.Errorf("%v\n%s", err, words)
			}
		})
	}
}
