package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"holdfast/internal/cli/child/guard"
)

// Each job of lock starts this program once more as its guard, which must not wait for the initializers of the others.
func TestGuardBeginsBeforeMostPackages(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	// Its socket is the empty standard input, so it ends at once.
	cmd := &exec.Cmd{Path: program, Args: []string{guard.Name, "0"}, Env: []string{"GODEBUG=inittrace=1"}}
	trace, err := cmd.CombinedOutput()
	if packages := strings.Count(string(trace), "init "); err != nil || packages == 0 || packages > 100 {
		t.Errorf("%d packages are initialized before the guard (%v):\n%s", packages, err, trace)
	}
}
