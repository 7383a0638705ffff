package client

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"holdfast/internal/cli/cmdline"
)

// TestManPages: each command has a page with its flags and those of its subcommands. Text that
// looks like a request or an escape of troff is printed as text.
func TestManPages(t *testing.T) {
	run := func(args ...string) outcome {
		root := &cobra.Command{Use: "holdfast", Short: "A store.", SilenceErrors: true}
		AddTo(root, testVersion)
		var stdout, stderr bytes.Buffer
		root.SetOut(&stdout)
		root.SetErr(&stderr)
		root.SetArgs(args)
		code := cmdline.ExitCode(root.Execute())
		return outcome{stdout.String(), stderr.String(), code}
	}
	dir := filepath.Join(t.TempDir(), "man1")
	if got := run("man", "--dir="+dir); got.code != 0 {
		t.Fatalf("code %d: %s", got.code, got.stderr)
	}
	for name, parts := range map[string][]string{
		"holdfast":       {`\fBholdfast\-lease\fR(1)`, `\fB\-w\fR, \fB\-\-write\-out\fR=\fIformat\fR`},
		"holdfast-lease": {`.SS "lease keep\-alive"`, `\fB\-\-once\fR`, "holdfast(1) lists them."},
	} {
		text, err := os.ReadFile(filepath.Join(dir, name+".1"))
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range parts {
			if !strings.Contains(string(text), part) {
				t.Errorf("the page %s lacks %s:\n%s", name, part, text)
			}
		}
	}
	if one := run("man", "lease", "grant"); !strings.HasPrefix(one.stdout, `.TH "HOLDFAST\-LEASE" 1`) {
		t.Errorf("man lease grant: code %d, %.40q", one.code, one.stdout)
	}
	if got := run("man", "--html"); got.code != cmdline.ExitBadArguments {
		t.Errorf("--html without --dir: %+v", got)
	}
	if got := run("man", "--html", "--dir="+dir+"/holdfast.1"); got.code != cmdline.ExitFailed {
		t.Errorf("--html into a file: %+v", got)
	}
	if none := run("man", "leese"); none.code != cmdline.ExitBadArguments {
		t.Errorf("man leese: code %d, said %q", none.code, none.stdout+none.stderr)
	}
}
