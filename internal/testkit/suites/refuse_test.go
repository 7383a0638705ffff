package main

import (
	"os/exec"
	"strings"
	"testing"
)

// With the real table and the real tests, the variables that the runner's own script sets are no reason to refuse.
func TestOwnEnvironmentIsAccepted(t *testing.T) {
	c := newCheckout(t)
	if exec.Command("git", "-C", source, "rev-parse").Run() != nil {
		t.Skip("by design: the sources are no checkout of git")
	}
	output, _ := c.shell(`cd "$source"; . scripts/environment.sh
		CI=true HOLDFAST_SEED=2 ` + asRunner + `=1 "$runner" tier release`)
	if !strings.Contains(output, "unset HOLDFAST_SEED, which") {
		t.Errorf("only HOLDFAST_SEED should be refused: %s", output)
	}
}
