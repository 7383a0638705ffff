package servertest

import (
	"bytes"
	"errors"
	"flag"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"holdfast/internal/testkit/launch"
)

// binary returns the path of the binary. A test of this package replaces it.
var binary = launch.Binary

// Binary returns the path of the holdfast binary, as launch.Binary does. If it cannot be built, the
// test fails with the compiler's output.
func Binary(t testing.TB) string {
	t.Helper()
	path, err := binary()
	if err != nil {
		t.Fatalf("no holdfast binary to test: %v", err)
	}
	return path
}

// Main runs the tests of a package and returns the exit code. Tests of processes mostly wait, so
// twice as many run in parallel as there are processors, unless -parallel says otherwise.
func Main(m *testing.M) int {
	if !flag.Parsed() {
		_ = flag.Set("test.parallel", strconv.Itoa(2*runtime.GOMAXPROCS(0))) // the flag exists, and takes any number
	}
	return m.Run()
}

// Result is the result of a command.
type Result struct {
	Stdout, Stderr string
	Code           int // exit code
}

// Tie makes the process of cmd end with this process, even if this one is killed. cmd must not have
// been started.
func Tie(cmd *exec.Cmd) { launch.Tie(cmd) }

// Run runs the holdfast binary with args, and waits until it ends. The test fails only if the
// binary cannot be started.
func Run(t testing.TB, stdin string, args ...string) Result {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cmd := exec.Command(Binary(t), args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &stdout, &stderr
	process, err := launch.Start(cmd)
	if err == nil {
		err = process.Wait()
	}
	if err != nil {
		if _, exited := errors.AsType[*exec.ExitError](err); !exited {
			t.Fatalf("run holdfast %s: %v", strings.Join(args, " "), err)
		}
	}
	return Result{Stdout: stdout.String(), Stderr: stderr.String(), Code: cmd.ProcessState.ExitCode()}
}
