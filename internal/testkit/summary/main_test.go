package main

import (
	"encoding/json"
	"strings"
	"testing"
)

// TestSummarize checks that packages are printed as they end, that nothing of a failure is lost, and
// that tests that pass are silent.
func TestSummarize(t *testing.T) {
	var in, out, results strings.Builder
	for _, e := range []event{
		{Action: "run", Package: "slow", Test: "TestHangs"},
		{Action: "output", Package: "slow", Test: "TestHangs", Output: "=== RUN   TestHangs\n"},
		{Action: "run", Package: "good", Test: "TestSkips"},
		{Action: "output", Package: "good", Test: "TestSkips", Output: "    a_test.go:1: seed 1\n"},
		{Action: "output", Package: "good", Test: "TestSkips", Output: "    a_test.go:2: it needs etcd\n"},
		{Action: "skip", Package: "good", Test: "TestSkips"},
		{Action: "output", Package: "good", Output: "PASS\n"},
		{Action: "output", Package: "good", Output: "ok  \tgood\t1s\n"},
		{Action: "pass", Package: "good"},
		{Action: "build-output", Output: "a.go:1: undefined: x\n"},
		{Action: "run", Package: "bad", Test: "TestTwice"},
		{Action: "output", Package: "bad", Test: "TestTwice", Output: "    b_test.go:1: wrong\n"},
		{Action: "fail", Package: "bad", Test: "TestTwice", Elapsed: 2},
		{Action: "run", Package: "bad", Test: "TestTwice"},
		{Action: "output", Package: "bad", Test: "TestTwice", Output: "    b_test.go:2: right\n"},
		{Action: "pass", Package: "bad", Test: "TestTwice"},
		{Action: "output", Package: "bad", Output: "FAIL\tbad\t2s\n"},
		{Action: "fail", Package: "bad"},
		{Action: "output", Package: "slow", Test: "TestHangs", Output: "panic: test timed out\n"},
		{Action: "output", Package: "slow", Output: "FAIL\tslow\t9s\n"},
		{Action: "fail", Package: "slow", Elapsed: 9},
	} {
		if err := json.NewEncoder(&in).Encode(e); err != nil {
			t.Fatal(err)
		}
	}
	if err := summarize(strings.NewReader(in.String()+"no JSON\n"), &out, &results); err != nil {
		t.Fatal(err)
	}
	want := "ok  \tgood\t1s\na.go:1: undefined: x\n    b_test.go:1: wrong\nFAIL\tbad\t2s\npanic: test timed out\nFAIL\tslow\t9s\nno JSON\n"
	if out.String() != want {
		t.Errorf("it prints\n%s\nwant\n%s", &out, want)
	}
	want = "skip\t0\tgood TestSkips\tit needs etcd\nfail\t2\tbad TestTwice\twrong\npass\t0\tbad TestTwice\t\nfail\t9\tslow\tpanic: test timed out\n"
	if results.String() != want {
		t.Errorf("it records\n%s\nwant\n%s", &results, want)
	}
}
