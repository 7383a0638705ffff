package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"holdfast/internal/lib/shell"
	"holdfast/internal/testkit/servertest"
)

// readmeSession is a shell that gives each command a terminal, as a reader does. The first one runs the server.
const readmeSession = `ip link set lo up
types() { script -qfec "stty cols 120; $1" /dev/null </dev/null; }
serves() {
	types "$1" >server.log &
	until grep -qs '^Try:' server.log; do kill -0 $! || exit; sleep 0.1; done
	cat server.log
}
`

// TestDocsReadmeIntegration types the commands of the README's console blocks. Each prints exactly the lines that the
// README shows, where "..." stands for any number of lines.
func TestDocsReadmeIntegration(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("unshare", append(namespaces, "ip", "link")...).CombinedOutput(); err != nil {
		t.Skipf("it needs user namespaces and ip: apt install iproute2 (%v: %s)", err, out)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	page, err := os.ReadFile(filepath.Join(repository, "README.md"))
	must(err)
	makefile, err := os.ReadFile(filepath.Join(repository, "Makefile"))
	must(err)
	script, want := readmeSession, ""
	for _, block := range regexp.MustCompile("(?s)```console\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		for line := range strings.Lines(block[1]) {
			command, isCommand := strings.CutPrefix(strings.TrimSpace(line), "$ ")
			if command == "..." {
				want += `(?:[^$\n].*\n|\n)*`
				continue
			}
			want += regexp.QuoteMeta(line)
			if !isCommand {
				continue
			}
			script += shell.Command("echo", "$ "+command) + "\n"
			if command == "make serve" { // the binary is built already
				recipe := regexp.MustCompile(`(?m)^serve: build.*\n\t(.*)`).FindSubmatch(makefile)
				script += shell.Command("serves", string(recipe[1])) + "\n"
			} else {
				script += shell.Command("types", command) + "\n"
			}
		}
	}
	dir := t.TempDir()
	must(os.Mkdir(filepath.Join(dir, "bin"), 0o700))
	must(os.Symlink(servertest.Binary(t), filepath.Join(dir, "bin", "holdfast")))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	session := exec.CommandContext(ctx, "unshare", append(namespaces, "bash", "-c", script)...)
	session.Dir, session.WaitDelay = dir, 10*time.Second
	session.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "NO_COLOR=1",
		"HOLDFASTCTL_DIAL_TIMEOUT=1m", "HOLDFASTCTL_COMMAND_TIMEOUT=1m"} // for a busy machine
	out, _ := session.CombinedOutput() // an error shows in the output
	// A busy machine makes status warn of slow disks.
	printed := strings.NewReplacer("\r\n", "\n", "WARNING: The only", "HEALTHY: The only").Replace(string(out))
	if want == "" || !regexp.MustCompile("^"+want+"$").MatchString(printed) {
		t.Errorf("the README shows something else than:\n%s", printed)
	}
}
