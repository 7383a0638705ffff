package servertest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/launch"
)

// Etcd is the server of Debian's package etcd-server, as a member of a cluster, mostly of one.
type Etcd struct {
	t      testing.TB
	flags  []string
	client string // URL
	peer   string
	dir    string
	output *output

	process *launch.Process // nil when it does not run
}

// StartEtcd starts an etcd and waits until it answers. The test is skipped if the package is not installed. The test's cleanup
// ends the server.
func StartEtcd(t testing.TB, flags ...string) *Etcd {
	t.Helper()
	e := newEtcd(t, flags...)
	e.Restart()
	return e
}

// StartEtcds is StartEtcd for a cluster of n members.
func StartEtcds(t testing.TB, n int, flags ...string) []*Etcd {
	t.Helper()
	members, all := make([]*Etcd, n), make([]string, n)
	for i := range members {
		members[i] = newEtcd(t)
		all[i] = fmt.Sprintf("m%d=%s", i, members[i].peer)
	}
	for i, e := range members {
		e.flags = append([]string{fmt.Sprintf("--name=m%d", i), "--initial-cluster=" + strings.Join(all, ",")}, flags...)
		e.launch()
	}
	for _, e := range members {
		e.await()
	}
	return members
}

// newEtcd returns an etcd that does not run yet.
func newEtcd(t testing.TB, flags ...string) *Etcd {
	t.Helper()
	if _, err := exec.LookPath("etcd"); err != nil {
		t.Skip("it needs etcd: apt install etcd-server")
	}
	e := &Etcd{t: t, flags: flags, client: "http://" + FreeAddress(t), peer: "http://" + FreeAddress(t), dir: filepath.Join(t.TempDir(), "etcd"), output: &output{}}
	t.Cleanup(func() {
		e.Kill()
		logIfFailed(t, "etcd", e.output.String())
	})
	return e
}

// Endpoint is the URL at which it serves clients.
func (e *Etcd) Endpoint() string { return e.client }

// Peer is the URL at which it serves other members.
func (e *Etcd) Peer() string { return e.peer }

// Kill ends it with SIGKILL. It does nothing if it does not run.
func (e *Etcd) Kill() {
	if e.process != nil {
		e.process.Kill()
		e.process = nil
	}
}

// Replace starts another etcd on the same ports, without data.
func (e *Etcd) Replace() {
	e.t.Helper()
	e.Kill()
	e.dir = filepath.Join(e.t.TempDir(), "etcd")
	e.Restart()
}

// Restart starts it again on its data and ports, after a kill if it still runs. It adds the flags to its own.
func (e *Etcd) Restart(flags ...string) {
	e.t.Helper()
	e.flags = slices.Concat(e.flags, flags)
	e.Kill()
	e.launch()
	e.await()
}

// launch starts the process.
func (e *Etcd) launch() {
	e.t.Helper()
	cmd := exec.Command("etcd", append([]string{"--data-dir", e.dir, "--initial-cluster", "default=" + e.peer,
		"--listen-client-urls", e.client, "--advertise-client-urls", e.client, "--listen-peer-urls", e.peer, "--initial-advertise-peer-urls", e.peer}, e.flags...)...)
	cmd.Stdout, cmd.Stderr = e.output, e.output
	var err error
	if e.process, err = launch.Start(cmd); err != nil {
		e.t.Fatalf("start etcd: %v", err)
	}
}

// await waits until the etcd answers.
func (e *Etcd) await() {
	e.t.Helper()
	client, err := Connect(e.client)
	if err != nil {
		e.t.Fatal(err)
	}
	defer client.Close()
	ctx := Within(e.t)
	for {
		_, err := client.Get(ctx, "ready", clientv3.WithCountOnly())
		switch {
		case err == nil, rpctypes.Error(err) == rpctypes.ErrUserEmpty:
			return
		case !e.process.Running() || ctx.Err() != nil:
			e.t.Fatalf("etcd does not answer: %v\nIt wrote:\n%s", err, e.output.String())
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Signal sends a signal to the process, which must run.
func (e *Etcd) Signal(signal syscall.Signal) { _ = e.process.Signal(signal) }

// Backup stops the etcd, copies its directory and starts it again. The function that it returns starts it on that copy.
func (e *Etcd) Backup() (restore func()) {
	e.t.Helper()
	e.Kill()
	copied := filepath.Join(e.t.TempDir(), "etcd")
	if out, err := exec.Command("cp", "-a", e.dir, copied).CombinedOutput(); err != nil {
		e.t.Fatalf("copy the directory of etcd: %v\n%s", err, out)
	}
	e.Restart()
	return func() {
		e.Kill()
		e.dir = copied
		e.Restart()
	}
}
