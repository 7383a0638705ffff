package client

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// holdfast runs a command under the name holdfast.
func holdfast(stdin string, args ...string) outcome {
	var stdout, stderr bytes.Buffer
	root := &cobra.Command{Use: "holdfast"}
	AddTo(root, testVersion)
	root.SetArgs(args)
	root.SetIn(strings.NewReader(stdin))
	root.SetOut(&stdout)
	root.SetErr(&stderr)
	code := cmdline.ExitCode(root.Execute())
	return outcome{stdout.String(), stderr.String(), code}
}

// is checks the exit code, and that the output has all texts.
func (o outcome) is(t *testing.T, code int, texts ...string) outcome {
	t.Helper()
	for _, text := range append(texts, "") {
		if o.code != code || !strings.Contains(o.stdout+o.stderr, text) {
			t.Fatalf("want code %d and %q, got %d:\n%s%s", code, text, o.code, o.stdout, o.stderr)
		}
	}
	return o
}

// TestContexts checks C2 for contexts.
func TestContexts(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("HOLDFASTCTL_COMMAND_TIMEOUT", "1m")
	a, b := servertest.Start(t).Endpoint(), servertest.Start(t).Endpoint()
	for name, endpoint := range map[string]string{"a": a, "b": b} {
		holdfast("", "context", "save", name, "--endpoints="+endpoint).is(t, 0)
		holdfast("", "put", "who", "this is "+name, "--context="+name).is(t, 0)
	}
	holdfast("", "context", "save", "locked", "--endpoints="+a, "--user=root:hush", "--cacert=context_missing").is(t, 1, "no such file")
	holdfast("", "context", "save", "locked", "--endpoints=127.0.0.1:1", "--user=root:hush", "--cacert=cli.go").is(t, 0)
	holdfast("", "context", "save", "nowhere").is(t, 128, "needs --endpoints")
	if list := holdfast("", "context", "list").is(t, 0, "locked", "root").stdout; strings.Contains(list, "*") || strings.Contains(list, "hush") {
		t.Errorf("a context is current, or the list has a password:\n%s", list)
	}
	if info, err := os.Stat(connect.ContextsPath()); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file: %v, %v", info, err)
	}
	holdfast("", "context", "use", "c").is(t, 128, `no context "c"`)
	holdfast("", "context", "use", "a").is(t, 0)
	holdfast("", "get", "who").is(t, 0, "this is a")
	holdfast("", "del", "--prefix", "x").is(t, 0, "Using the context a, with "+a)
	holdfast("\ndel --prefix x\n\n\n", "txn").is(t, 0, "Using the context a")
	holdfast("", "__complete", "get", "--context", "").is(t, 0, "a\nb\nlocked\n")
	holdfast("", "get", "who", "--context=").is(t, 128, "no context")

	holdfast("", "context", "use", "locked").is(t, 0) // nothing of it may reach another endpoint
	holdfast("", "get", "who", "--endpoints="+b).is(t, 0, "this is b")
	t.Setenv("ETCDCTL_ENDPOINTS", b)
	holdfast("", "get", "who").is(t, 0, "this is b")
	for _, args := range []string{"context use locked", "context list", "del --prefix x"} {
		holdfast("", strings.Fields(args)...).is(t, 0, "ETCDCTL_ENDPOINTS="+b+" is in effect, not the current context locked")
	}
	if said := holdfast("", "del", "--prefix", "x", "--endpoints="+a).stderr + client("", "del", "--prefix", "x").stderr; said != "" {
		t.Errorf("with a flag, or as etcdctl: %s", said)
	}
	holdfast("", "verify", "--against="+strings.Replace(b, "127.0.0.1", "localhost", 1)).is(t, 128, "reach the same cluster")
	holdfast("", "verify", "--against="+a+","+b).is(t, 128, "reach the same cluster")
	holdfast("", "verify", "--against="+a).is(t, 1, "do not hold the same")
	t.Setenv("ETCDCTL_CACERT", "missing")
	holdfast("", "get", "who", "--context=a").is(t, 0, "this is a")
	t.Setenv("ETCDCTL_CACERT", "")
	t.Setenv("HOLDFASTCTL_CONTEXT", "a")
	holdfast("", "get", "who").is(t, 0, "this is b")
	t.Setenv("ETCDCTL_ENDPOINTS", "")
	holdfast("", "get", "who").is(t, 0, "this is a")
	client("", "get", "who", "--command-timeout=1ns").is(t, 1, "No answer from 127.0.0.1:2379 ")

	holdfast("", "context", "delete", "a").is(t, 0)
	holdfast("", "get", "who").is(t, 128, `no context "a"`)
	servertest.WriteFile(t, filepath.Dir(connect.ContextsPath()), "contexts.yaml", []byte("contexts: {a: {endpoint: x}}"))
	holdfast("", "get", "who").is(t, 128, connect.ContextsPath(), `"endpoint"`)
	holdfast("", "get", "who", "--endpoints="+b).is(t, 0)
}

// TestContextWithAnotherPassword: the saved password is never sent as a part of the user's name.
func TestContextWithAnotherPassword(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	holdfast("", "context", "save", "a", "--endpoints=127.0.0.1:1", "--user=bob:old").is(t, 0)
	g, cmd := &connect.Globals{}, &cobra.Command{}
	g.Register(cmd.Flags())
	if err := errors.Join(cmd.ParseFlags([]string{"--context=a", "--password=new"}), g.ApplySettings(cmd)); err != nil || g.User != "bob" || g.Password != "new" {
		t.Errorf("got the user %q with %q, %v", g.User, g.Password, err)
	}
}

// TestCommandsExplainWrongSettings: also the commands that wait without a time limit name the cause.
func TestCommandsExplainWrongSettings(t *testing.T) {
	endpoint := "--endpoints=https://" + strings.TrimPrefix(servertest.Start(t).Endpoint(), "http://")
	const cause = "does not use TLS"
	holdfast("", "watch", "k", endpoint).is(t, 1, cause)
	holdfast("", "snapshot", "save", filepath.Join(t.TempDir(), "s"), endpoint).is(t, 5, cause, "Write http://")
	holdfast("", "lease", "keep-alive", "1", endpoint, "--dial-timeout=1m", "--command-timeout=1m").is(t, 1, cause)
}

// TestExportAndLoad compares random exports and loads with a model, at a member with small transactions.
func TestExportAndLoad(t *testing.T) {
	t.Setenv("HOLDFASTCTL_COMMAND_TIMEOUT", "1m")
	endpoint := servertest.Start(t, "--max-txn-ops=8", "--unsafe-no-fsync").Endpoint()
	t.Setenv("HOLDFASTCTL_ENDPOINTS", endpoint)
	c, ctx, r := servertest.Client(t, endpoint), servertest.Within(t), seed.Rand(t)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	stored := func() map[string]string {
		all, err := c.Get(ctx, "", clientv3.WithPrefix())
		must(nil, err)
		values := map[string]string{}
		for _, kv := range all.Kvs {
			values[string(kv.Key)] = string(kv.Value)
		}
		return values
	}
	change := func() {
		for range 30 {
			if key := "/app/" + servertest.AwkwardText(r); r.IntN(3) == 0 {
				must(c.Delete(ctx, key))
			} else {
				must(c.Put(ctx, key, servertest.AwkwardText(r)))
			}
		}
	}
	lease, err := c.Grant(ctx, 3600)
	must(nil, err)
	must(c.Put(ctx, "/app/lock", "held", clientv3.WithLease(lease.ID)))
	must(c.Put(ctx, "/app0", "outside"))
	for round := range 8 {
		change()
		exported := stored()
		file := holdfast("", "export", "/app/", "-w", []string{"yaml", "json"}[round%2]).is(t, 0, "1 key with a lease").stdout
		change()
		want := stored()
		holdfast(file, "load", "-", "--dry-run", "--delete").is(t, 0, "A load would")
		if !maps.Equal(stored(), want) {
			t.Fatal("--dry-run has changed keys")
		}
		prune := round%4 < 2
		if maps.Copy(want, exported); prune {
			want = exported
		}
		holdfast(file, "load", "-", fmt.Sprint("--delete=", prune)).is(t, 0)
		if got := stored(); !maps.Equal(got, want) {
			t.Fatalf("after a load: got %q, want %q", got, want)
		}
		holdfast(file, "load", "-").is(t, 0, "Created 0 keys, changed 0 and deleted 0")
	}
	holdfast("prefix: /app/\nkeys: {/app/lock: x}", "load", "-").is(t, 0, "changed 1")
	holdfast("", "get", "/app/lock", "-w", "json").is(t, 0, fmt.Sprint(`"lease":`, lease.ID))
	holdfast("prefix: /b/\nkeys: {/b/1: x, /b/2: "+strings.Repeat("x", 1800<<10)+", /b/3: x}", "load", "-").is(t, 1, "too large", "1 of 3 changes were made", `"/b/2"`)

	holdfast("", "__complete", "get", "/").is(t, 0, "/app/\n/app0\n/b/\n:")
	holdfast("", "__complete", "member", "remove", "").is(t, 0, "\n:4")
	holdfast("", "compaction", "0s").is(t, 0, fmt.Sprint("compacted revision ", servertest.Revision(t, c)))
	holdfast("", "compaction", "0s").is(t, 0, "nothing to compact")
	holdfast("", "compaction", "1000h").is(t, 1, "ask for a revision")
}

func TestEdit(t *testing.T) {
	t.Setenv("HOLDFASTCTL_COMMAND_TIMEOUT", "1m")
	t.Setenv("HOLDFASTCTL_ENDPOINTS", servertest.Start(t).Endpoint())
	t.Setenv("TMPDIR", t.TempDir())
	edit := func(editor string) outcome {
		t.Setenv("VISUAL", editor)
		return holdfast("", "edit", "k")
	}
	edit("echo one >").is(t, 0, "OK")
	edit("echo >>").is(t, 0, "unchanged")
	edit("sed -i s/one/two/").is(t, 0, "OK")
	holdfast("", "get", "k", "-w", "fields").is(t, 0, `"Value" : "two"`, `"Version" : 2`)
	if left, _ := os.ReadDir(os.TempDir()); len(left) > 0 {
		t.Errorf("these files are left: %v", left)
	}
	edit("false").is(t, 1, "nothing was saved")
	said := edit(servertest.Binary(t)+" put k theirs; echo mine >").is(t, 1, "somebody has changed").stderr
	_, path, _ := strings.Cut(said, "your text is in ")
	path, _, _ = strings.Cut(path, ".\n")
	if text, err := os.ReadFile(path); string(text) != "mine\n" {
		t.Errorf("the user's text is lost: %q, %v", text, err)
	}
	holdfast("", "get", "k").is(t, 0, "theirs")
	holdfast("\x00", "put", "k").is(t, 0)
	edit("true").is(t, 1, "binary")
}

// TestLostLock: a job that has lost its lock is never reported as a success.
func TestLostLock(t *testing.T) {
	t.Setenv("HOLDFASTCTL_COMMAND_TIMEOUT", "1m")
	t.Setenv("HOLDFASTCTL_ENDPOINTS", servertest.Start(t).Endpoint())
	revoke := servertest.Binary(t) + ` lease revoke "${ETCD_LOCK_KEY#*/}" >/dev/null`
	job := func(name, script string, flags ...string) outcome {
		var stderr bytes.Buffer
		program := filepath.Join(t.TempDir(), name)
		if err := os.Symlink(servertest.Binary(t), program); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(servertest.Within(t), program, slices.Concat([]string{"lock", "door"}, flags, []string{"--", "sh", "-c", script})...)
		cmd.Stderr = &stderr
		_ = cmd.Run() // the exit code is checked
		return outcome{stderr: stderr.String(), code: cmd.ProcessState.ExitCode()}
	}
	job("holdfast", "true").is(t, 0)
	job("holdfast", servertest.Binary(t)+` lock inner -- sh -c 'test "${ETCD_LOCK_KEY%/*}" = inner'`).is(t, 0)
	job("holdfast", revoke).is(t, 1, "Warning: the lock is lost", "lost while the command ran")
	job("holdfast", revoke+"; exit 7", "--stop-when-lost=false").is(t, 7, "the lock is lost")
	job("holdfast", revoke+"; exec sleep 3600").is(t, 1, "lost while the command ran")
	job("etcdctl", revoke+"; exec sleep 3600", "--stop-when-lost").is(t, 1, "lost while the command ran")
	job("etcdctl", revoke+"; sleep 0.3; echo ran on >&2").is(t, 1, "the lock is lost", "ran on")

	var stderr bytes.Buffer
	holder := exec.CommandContext(servertest.Within(t), servertest.Binary(t), "lock", "gate")
	holder.Stderr = &stderr
	out, err := holder.StdoutPipe()
	if err != nil || holder.Start() != nil {
		t.Fatalf("start the holder: %v", err)
	}
	_, _ = out.Read(make([]byte, 1)) // it prints the key when it has the lock
	holdfast("", "del", "--prefix", "gate/").is(t, 0, "1")
	_ = holder.Wait() // the exit code is checked
	outcome{stderr: stderr.String(), code: holder.ProcessState.ExitCode()}.is(t, 1, "its key was deleted")
}
