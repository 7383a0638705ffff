package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A checkout is a repository with the real Makefile and runner, and the small suites one, two and three.
// Each suite notes its name and size in bin/ran, and then runs the commands in bin/NAME.
type checkout struct {
	t   *testing.T
	dir string
}

func newCheckout(t *testing.T) checkout {
	t.Parallel()
	c := checkout{t, t.TempDir()}
	c.must(`mkdir bin scripts test
		for file in Makefile test/allowed-skips.txt scripts/{earlier-names.mk,{release-check,suites,strict,skips}.sh}
		do cp "$source/$file" $file; done
		printf '%s\n' '# A comment.' '' '[early] it comes first' 'one | container | the first | ONE_SIZE=1' \
			'two | sandbox | the second |' '[late] it comes last' 'three | idle | the third |' >test/suites.txt
		for suite in one two three; do
			printf '#!/bin/sh\necho %s${ONE_SIZE:-${EARLIER:-}} >>bin/ran\n. bin/%s\n' $suite $suite >scripts/$suite.sh
			touch bin/$suite
		done
		echo '#!/bin/sh' >scripts/prerequisites.sh
		chmod +x scripts/*.sh
		echo /bin/ >.gitignore
		git init -q && git config user.name test && git config user.email test@example.com`)
	c.commit()
	return c
}

func (c checkout) shell(commands string) (string, error) {
	source, err := filepath.Abs("../../..")
	if err != nil {
		return "", err
	}
	shell := exec.Command("bash", "-ec", commands)
	shell.Dir = c.dir
	shell.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "TMPDIR=" + c.dir + "/bin", "source=" + source}
	output, err := shell.CombinedOutput()
	return strings.TrimSpace(string(output)), err
}

func (c checkout) must(commands string) string {
	c.t.Helper()
	output, err := c.shell(commands)
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", commands, err, output)
	}
	return output
}

func (c checkout) commit() string {
	c.t.Helper()
	return c.must("git add . && git commit -q --allow-empty -m change && git rev-parse --short=12 HEAD")
}

const succeeds, fails = true, false

// expect runs a command, and checks its success, the suites that ran, and patterns of its output.
func (c checkout) expect(command string, success bool, suites string, patterns ...string) {
	c.t.Helper()
	output, err := c.shell(": >bin/ran; " + command)
	if ran := c.must("echo $(<bin/ran)"); (err == nil) != success || ran != suites {
		c.t.Fatalf("%s ran %q with the error %v, want %q and success %v:\n%s",
			command, ran, err, suites, success, output)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(output) {
			c.t.Errorf("the output of %s lacks %q:\n%s", command, pattern, output)
		}
	}
}

// The check goes on after a failure, resumes, and keeps each result with its commit.
func TestReleaseCheckResumes(t *testing.T) {
	c := newCheckout(t)
	first := c.commit()
	c.must("echo 'echo the reason; false' >bin/two")
	c.expect("make release-check", fails, "one1 two three", "the reason", "two +FAILED +"+first, "2 of 3")
	c.expect("make release-check FROM=three", fails, "")
	c.must(": >bin/two")
	c.expect("make release-check", succeeds, "two", "two +passed .*also failed", "3 of 3")

	second := c.commit()
	c.expect("make release-check FROM=two", succeeds, "two three", "one +passed +"+first, "two +passed +"+second)
	c.expect("make release-check", succeeds, "one1", "3 of 3")

	c.must(`echo 'kill -9 $runner' >bin/two`)
	c.expect("runner=$$ SUITES=two exec scripts/release-check.sh", fails, "two")
	c.expect("make release-check FROM=three", fails, "", "two +unfinished")
}

// A gate is a part of the check. It ignores the other suites, and its results count for the whole.
func TestGates(t *testing.T) {
	c := newCheckout(t)
	c.must("echo false >bin/three")
	c.expect("make early", succeeds, "one1 two", "2 of 2")
	c.expect("make late", fails, "three", "0 of 1")
	c.must(": >bin/three")
	c.expect("make release-check", succeeds, "three", "3 of 3")
}

// A suite has not passed on a commit if it skipped a test, found none, or tested other files.
func TestReleaseCheckCountsOnlyWholeRuns(t *testing.T) {
	c := newCheckout(t)
	c.must(`echo 'echo "--- SKIP: TestA (0.00s)"' >bin/one; echo 'touch new' >bin/three`)
	c.expect("make release-check SUITES=one", fails, "one1", "one +FAILED", "two +not-run")
	c.expect("make release-check SUITES=three", fails, "three", `three +passed +\w+\+changes`, "have changed")
	c.must(`echo 'echo "ok holdfast/a 0.1s [no tests to run]"' >bin/one`)
	c.expect("make release-check SUITES=one", fails, "one1", "has run no test")
	c.must(`echo 'echo "--- PASS: TestB (0.00s)"' >>bin/one`)
	c.expect("make release-check", succeeds, "one1 two three", "0 of 3")
}

func TestReleaseCheckRefusesMistakes(t *testing.T) {
	c := newCheckout(t)
	for arguments, message := range map[string]string{
		"FROM=four":           "no suite four",
		"SUITES='one four'":   "no suite four",
		"SUITES='one\nfour'":  "no suite four",
		"FROM=one SUITES=two": "either FROM or SUITES",
		"GATE=idle":           "no gate idle",
		"GATE=late FROM=one":  "no suite one in the gate late",
		"TWO_TESTS=few":       "TWO_TESTS could change",
		"EARLIER=0":           "EARLIER could change",
		"HOLDFAST_BINARY=old": "HOLDFAST_BINARY could change",
	} {
		c.expect("make release-check "+arguments, fails, "", message)
	}
}

// The Makefile and the workflow get the suites from the list, without the sizes of the release check.
func TestListOfSuites(t *testing.T) {
	c := newCheckout(t)
	c.expect("make suites", succeeds, "", "early: it comes first\n +one .*\n +two +- +the second\n\nlate: ")
	c.expect("make suites SUITES='three one'", succeeds, "three one")
	c.must("echo false >bin/two")
	c.expect("make two", fails, "two")
	c.expect("make suites", succeeds, "", "two +- ", `three +\d+ s +the third`)
	c.must(`printf 'three %s\n' 'began 10' 'passed 1800' 'began 2000' >>bin/suite-durations`)
	c.expect("make suites", succeeds, "", "three +30 min")
	c.expect("make suites SUITES='one four'", fails, "", "no suite four")
	c.expect("make suites SUITES='one late'", fails, "", "no suite late")
	c.expect("scripts/suites.sh names sandbox", succeeds, "", "^two$")
}
