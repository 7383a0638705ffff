package main

import (
	"os"
	"strings"
	"testing"
)

// A listed test may fail only as the list says.
func TestVerdicts(t *testing.T) {
	allowed, err := parseList("TestA a reason\n\tTrace: a_test.go:7 Error: invalid database\n\tpanic: .* a_test.go:9 ")
	if err != nil {
		t.Fatal(err)
	}
	const (
		assertion = "    a_test.go:7: \n        \tError Trace:\tsome/a_test.go:7\n        \tError:  \t"
		listed    = "=== RUN   TestA/one\n" + assertion + "invalid database\n"
		second    = "=== RUN   TestA/two\n    a_test.go:8: "
		failed    = "--- FAIL: TestA (1s)\n    --- FAIL: TestA/one (1s)\n"
		hangs     = "panic: test timed out after 2m0s\n\ngoroutine 1:\n\tsome/a_test.go:"
	)
	for _, c := range []struct{ test, output, want string }{
		{"TestB", "--- PASS: TestB (1s)\n", "passed"},
		{"TestB", "--- SKIP: TestB (1s)\n", "skipped"},
		{"TestB", "--- FAIL: TestB (1s)\n", "error: it is not listed"},
		{"TestB", "", "error: it is not listed"},
		{"TestA", "--- PASS: TestA (1s)\n", "passed, though"},
		{"TestA", listed + second + "a remark\n" + failed, "failed, as listed"},
		{"TestA", listed + hangs + "9 +0x1\n", "failed, as listed"},
		{"TestA", "", "error: it lacks"},
		{"TestA", hangs + "9 +0x1\n", "error: it lacks"},
		{"TestA", listed + hangs + "90 +0x1\n", "error: the list does not allow"},
		{"TestA", listed + assertion + "a key is lost\n" + failed, "error: the list does not allow"},
		{"TestA", listed + second + "no start\n" + failed + "    --- FAIL: TestA/two (1s)\n", "error: TestA/two"},
		{"TestA", listed + second + "---> Test failed: late\n" + hangs + "9 +0x1\n", "error: TestA/two"},
	} {
		got, err := judge(c.test, parseOutput(c.output), allowed[c.test])
		if err != nil {
			got = "error: " + err.Error()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("the verdict is %q, want %q, for:\n%s", got, c.want, c.output)
		}
	}
}

// Each listed test states which failure it allows.
func TestList(t *testing.T) {
	list, err := os.ReadFile("../../../test/etcd/differences.txt")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := parseList(string(list)); err != nil {
		t.Error(err)
	}
	for _, wrong := range []string{"TestA a reason", "TestA a reason\n\t.*", "TestA a reason\n\t("} {
		if _, err := parseList(wrong); err == nil {
			t.Errorf("the list %q is accepted", wrong)
		}
	}
}
