package main

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// CI turns a skip into a failure, unless the list allows its message.
func TestSkipsInCI(t *testing.T) {
	for message, want := range map[string]string{
		"by design: grpc-go has no such option":  "skip",
		"make s3 runs this test":                 "skip",
		"it needs etcd: apt install etcd-server": "fail",
		"":                                       "fail",
	} {
		const passed = "pass\t1\tx TestA\t\n"
		gate := exec.Command("../../../scripts/skips.sh")
		gate.Stdin = strings.NewReader(passed + "skip\t0\tx TestB\t" + message + "\n")
		out, err := gate.CombinedOutput()
		if !strings.HasPrefix(string(out), passed+want+"\t0\tx TestB\t") || (err != nil) != (want == "fail") {
			t.Errorf("the skip %q gives %q, %v", message, out, err)
		}
	}
}

// A strict run fails if its target fails, or skips a test that it should have run.
func TestSkipsInStrictRuns(t *testing.T) {
	// Another test writes between the reason for the skip and the skip's result.
	const output = `=== RUN   TestA/case
    a_test.go:1: by design: an earlier message
=== RUN   TestB
=== NAME  TestA/case
    a_test.go:2: %s
=== NAME  TestB
    b_test.go:1: by design: the message of another test
--- PASS: TestA (0.00s)
    --- SKIP: TestA/case (0.00s)
`
	for _, c := range []struct {
		target, reason string
		exitCode       int
		passes         bool
	}{
		{"soak", "make s3 runs this test", 0, true},
		{"soak", "make s3 runs this test", 1, false},
		{"s3", "make s3 runs this test", 0, false},
		{"soak", "it needs etcd: apt install etcd-server", 0, false},
	} {
		run := exec.Command("../../../scripts/strict.sh", c.target, "--file=-")
		run.Stdin = strings.NewReader(fmt.Sprintf("%s:\n\t@printenv OUTPUT; exit %d\n", c.target, c.exitCode))
		run.Env = append(run.Environ(), "MAKEFLAGS=", "OUTPUT="+fmt.Sprintf(output, c.reason))
		out, err := run.CombinedOutput()
		if (err == nil) != c.passes || !strings.Contains(string(out), "\tTestA/case\t") {
			t.Errorf("%+v gives %v:\n%s", c, err, out)
		}
	}
}
