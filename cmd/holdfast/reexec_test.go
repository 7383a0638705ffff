//go:build linux

package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestBeginAgain checks that all threads of a replaced process have the timer slack, and that
// child processes do not inherit the mark. The process must keep
// the name by which it was called. The test runs itself in another process.
func TestBeginAgain(t *testing.T) {
	const slack = 3 * time.Millisecond
	if os.Getenv("TEST_RELAX") != "" {
		reexec(slack, "")
		now := make(chan int)
		go func() {
			ns, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
			if err != nil {
				t.Error(err)
			}
			now <- ns
		}()
		if ns := <-now; time.Duration(ns) != slack {
			t.Errorf("the slack is %d ns, not %v", ns, slack)
		}
		if left, ok := os.LookupEnv(replacedVariable); ok {
			t.Errorf("%s is still in the environment: %q", replacedVariable, left)
		}
		if name, err := os.ReadFile("/proc/self/comm"); err != nil || string(name) != "another\n" {
			t.Errorf("the system calls the process %q, %v", name, err)
		}
		t.Logf("relaxed %s", os.Getenv("TEST_RELAX"))
		return
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(t.TempDir(), "another")
	if err := os.Symlink(program, link); err != nil {
		t.Fatal(err)
	}
	again(t, exec.Command(link, "-test.run=TestBeginAgain", "-test.v"), 2, "relaxed once")
}

// again runs a test in another process with this number of processors. Its output must contain says
// exactly once.
func again(t *testing.T, child *exec.Cmd, processors int, says string) {
	t.Helper()
	child.Env = append(os.Environ(), "TEST_RELAX=once", fmt.Sprint("GOMAXPROCS=", processors))
	out, err := child.CombinedOutput()
	if err != nil || strings.Count(string(out), says) != 1 {
		t.Errorf("%v: %s", err, out)
	}
}

// TestSingleProcessor checks that the timer slack is not changed with a single processor.
func TestSingleProcessor(t *testing.T) {
	if os.Getenv("TEST_RELAX") == "" {
		again(t, exec.Command(os.Args[0], "-test.run=TestSingleProcessor", "-test.v"), 1, "went on")
		return
	}
	if _, replaced := os.LookupEnv(replacedVariable); replaced {
		t.Error("the process has replaced itself")
	}
	reexec(3*time.Millisecond, "")
	t.Log("went on")
}

// TestCannotBeginAgain checks a process that cannot replace itself. It must continue with the limit
// of open files that the runtime has set.
func TestCannotBeginAgain(t *testing.T) {
	if os.Getenv("TEST_RELAX") == "" {
		again(t, exec.Command("/bin/sh", "-c", `ulimit -S -n 200 && exec "$0" -test.run=TestCannotBeginAgain -test.v`, os.Args[0]), 2, "went on")
		return
	}
	var before, after syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &before); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TEST_LONG", strings.Repeat("x", 1<<20)) // exceeds the system's limit for arguments and environment
	reexec(3*time.Millisecond, "")
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &after); err != nil || after != before {
		t.Errorf("the limit of open files was %v and is %v, %v", before, after, err)
	}
	t.Log("went on")
}

// TestSettingsFromPipe checks that a process does not replace itself if its configuration comes
// from a pipe, which can only be read once.
func TestSettingsFromPipe(t *testing.T) {
	if os.Getenv("TEST_RELAX") == "" {
		child := exec.Command(os.Args[0], "-test.run=TestSettingsFromPipe", "-test.v")
		child.Stdin = strings.NewReader("name: one")
		again(t, child, 2, "has read name: one")
		return
	}
	settings, err := io.ReadAll(os.Stdin)
	if err != nil {
		t.Fatal(err)
	}
	reexec(3*time.Millisecond, "/dev/stdin")
	t.Logf("has read %s", settings)
}
