package servertest

import (
	"os/exec"
	"path/filepath"
	"testing"

	"holdfast/internal/testkit/launch"
)

// Program is a process with a command line that the test has made, such as a proxy.
type Program struct {
	*launch.Process
	output *output
}

// StartProgram starts cmd and does not wait for it. The test's cleanup ends the process, and shows
// its output if the test has failed.
func StartProgram(t testing.TB, cmd *exec.Cmd) *Program {
	t.Helper()
	p := &Program{output: &output{}}
	cmd.Stdout, cmd.Stderr = p.output, p.output
	var err error
	if p.Process, err = launch.Start(cmd); err != nil {
		t.Fatalf("start %s: %v", cmd, err)
	}
	t.Cleanup(func() {
		p.Close()
		logIfFailed(t, filepath.Base(cmd.Path), p.Output())
	})
	return p
}

// Output returns what the process has written to standard output and standard error.
func (p *Program) Output() string { return p.output.String() }
