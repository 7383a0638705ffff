package e2e

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"holdfast/internal/testkit/servertest"
)

// The commands tell of a kill, a pause and a client, from a running member and from its encrypted directory.
func TestEventsIntegration(t *testing.T) {
	t.Parallel()
	says := func(want string, args ...string) servertest.Result {
		t.Helper()
		r := servertest.Run(t, "", args...)
		if !strings.Contains(r.Stdout+r.Stderr, want) {
			t.Fatalf("%v does not say %q: %+v", args, want, r)
		}
		return r
	}
	key := filepath.Join(t.TempDir(), "key")
	says("Wrote", "key", "new", key)
	s := servertest.Start(t, "--encryption-key="+key)
	at, dir := "--endpoints="+s.Endpoint(), "--data-dir="+s.DataDir()
	follower := servertest.StartProgram(t, command(t, servertest.Binary(t), nil, "events", "--follow", at))
	servertest.WaitFor(t, "the start is on the disk, and shown", func() bool {
		stored := servertest.Run(t, "", "events", dir, "--encryption-key="+key).Stdout
		return strings.Contains(stored, "started") && strings.Contains(follower.Output(), "started")
	})
	s.Kill()
	s.Restart()
	servertest.WaitFor(t, "the crash is shown", func() bool { return strings.Contains(follower.Output(), "crashed") })
	s.Signal(syscall.SIGSTOP)
	says("events --data-dir", "events", at, "--user=root:password", "--dial-timeout=2500ms")
	s.Signal(syscall.SIGCONT)
	servertest.WaitFor(t, "the pause is shown", func() bool { return strings.Contains(follower.Output(), "not run") })
	says("OK", "put", at, "/odd\x1b[2J/key", "value")
	s.Stop()
	s.Restart()

	says(`/odd\x1b[2J/key`, "top", at, "--since=1h")
	says(`"address":"127.0.0.1"`, "top", at, "--since=1h", "-w", "json")
	says("No load is recorded", "top", at, "--until=1d")
	says("before --since", "events", at, "--since=1h", "--until=2h")
	if r := says("crashed", "status", at); r.Code > 1 || strings.Contains(strings.Split(r.Stdout, "\n")[0], "crashed") {
		t.Errorf("a past crash affects the verdict: %+v", r)
	}
	for line := range strings.Lines(says(`"crashed"`, "events", at, "-w", "json").Stdout) {
		if !json.Valid([]byte(line)) {
			t.Errorf("no JSON: %s", line)
		}
	}

	s.Stop()
	says("--encryption-key", "events", dir)
	files, _ := filepath.Glob(filepath.Join(s.DataDir(), "record", "*"))
	for _, file := range files {
		if content, _ := os.ReadFile(file); len(content) > 0 && !bytes.HasPrefix(content, []byte("HOLDFENC")) {
			t.Errorf("%s is not encrypted", file)
		}
	}
	if err := os.WriteFile(files[0], []byte("damage"), 0o600); err != nil {
		t.Fatal(err)
	}
	says("crashed", "events", dir, "--encryption-key="+key)
	s.Restart()
	says("is incomplete", "events", at)
}
