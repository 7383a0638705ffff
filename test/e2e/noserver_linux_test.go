package e2e

import (
	"os"
	"os/exec"
	"testing"

	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/testkit/servertest"
)

// TestRemedyStartServerIntegration uses the default endpoint, in a network of its own.
func TestRemedyStartServerIntegration(t *testing.T) {
	t.Parallel()
	probe := exec.Command("unshare", append(namespaces, "script", "-qec", "ip link set lo up", "/dev/null")...)
	if out, err := probe.CombinedOutput(); err != nil {
		t.Skipf("it needs user namespaces, ip and script (%v: %s)", err, out)
	}
	script, err := os.ReadFile("testdata/noserver.sh")
	if err != nil {
		t.Fatal(err)
	}
	binary := servertest.Binary(t)
	shell := exec.CommandContext(servertest.Within(t), "unshare", append(namespaces, "bash", "-c", string(script))...)
	shell.Dir = t.TempDir()
	shell.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + shell.Dir, "holdfast=" + binary,
		"remedy=" + remedy.StartServer.Summary()}
	if out, err := shell.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
