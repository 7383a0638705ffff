package servertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"holdfast/internal/testkit/launch"
)

// Etcd is the server of Debian's package etcd-server, as a member of a cluster, mostly of one.
type Etcd struct {
	t      testing.TB
	member *launch.Member
}

// StartEtcd starts an etcd and waits until it answers. The test is skipped if the package is not installed. The test's cleanup
// ends the server.
func StartEtcd(t testing.TB, flags ...string) *Etcd {
	t.Helper()
	return StartEtcds(t, 1, flags...)[0]
}

// StartEtcds is StartEtcd for a cluster of n members.
func StartEtcds(t testing.TB, n int, flags ...string) []*Etcd {
	t.Helper()
	if _, err := exec.LookPath("etcd"); err != nil {
		t.Skip(launch.NeedsDebianEtcd)
	}
	c := NewCluster(t, launch.Config{Server: launch.Etcd("etcd"), Size: n, Flags: flags})
	if n == 1 {
		c.Members[0].Name, c.Members[0].InitialCluster = "default", ""
	}
	if err := c.Start(Within(t)); err != nil {
		t.Fatal(err)
	}
	var members []*Etcd
	for _, m := range c.Members {
		members = append(members, &Etcd{t, m})
	}
	return members
}

// Endpoint is the URL at which it serves clients.
func (e *Etcd) Endpoint() string { return e.member.ClientURL() }

// Peer is the URL at which it serves other members.
func (e *Etcd) Peer() string { return e.member.PeerURL() }

// Kill ends it with SIGKILL. It does nothing if it does not run.
func (e *Etcd) Kill() { e.member.Kill() }

// Replace starts another etcd on the same ports, without data.
func (e *Etcd) Replace() {
	e.t.Helper()
	e.Kill()
	e.check(os.RemoveAll(e.member.Dir))
	e.Restart()
}

// Restart starts it again on its data and ports, after a kill if it still runs. It adds the flags to its own.
func (e *Etcd) Restart(flags ...string) {
	e.t.Helper()
	e.member.Flags = slices.Concat(e.member.Flags, flags)
	e.Kill()
	e.check(e.member.Start())
	e.check(e.member.Ready(Within(e.t)))
}

// Signal sends a signal to the process, which must run.
func (e *Etcd) Signal(signal syscall.Signal) { _ = e.member.Signal(signal) }

// Backup stops the etcd, copies its directory and starts it again. The function that it returns starts it on that copy.
func (e *Etcd) Backup() (restore func()) {
	e.t.Helper()
	e.Kill()
	copied := filepath.Join(e.t.TempDir(), "etcd")
	if out, err := exec.Command("cp", "-a", e.member.Dir, copied).CombinedOutput(); err != nil {
		e.t.Fatalf("copy the directory of etcd: %v\n%s", err, out)
	}
	e.Restart()
	return func() {
		e.Kill()
		e.check(os.RemoveAll(e.member.Dir))
		e.check(os.Rename(copied, e.member.Dir))
		e.Restart()
	}
}

func (e *Etcd) check(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}
