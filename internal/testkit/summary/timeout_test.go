package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const hangingTests = `package a

import "testing"

func TestFails(t *testing.T)  { t.Error("wrong") }
func TestPaused(t *testing.T) { t.Parallel() }
func wait()                   { select {} }
func TestHangs(t *testing.T) {
	t.Run("case", func(*testing.T) {
		wait()
	})
}
`

// The summary says which test has hung and where, also if another test of its package has failed before.
func TestTimeoutIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds another module")
	}
	run := exec.Command("go", "test", "-json", "-trimpath", "-shuffle=off", "-timeout=3s")
	run.Dir = t.TempDir()
	for name, text := range map[string]string{"go.mod": "module holdfast/a\n", "a_test.go": hangingTests} {
		if err := os.WriteFile(filepath.Join(run.Dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	events, ended := run.CombinedOutput()
	var out, results strings.Builder
	if err := (options{}).summarize(bytes.NewReader(events), &out, &results); err != nil {
		t.Fatal(err)
	}
	want := regexp.MustCompile(`\ta\t.*still running: TestHangs/case \(\w+\) at a_test.go:7 < a_test.go:10\n`)
	if got := results.String(); !want.MatchString(got) || strings.Contains(got, "TestPaused") {
		t.Errorf("go test ends with %v; the summary records\n%s\nof\n%s", ended, got, &out)
	}
}
