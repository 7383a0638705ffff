package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/servertest"
)

// upgradable is three real members of which each can be started by an older build or by a newer one, which knows one version of the
// machine more.
type upgradable struct {
	t       *testing.T
	old     []string // starts the older build in the place of the binary that servertest names
	next    []string // and the newer one
	members []*servertest.Server
	made    []servertest.Member
}

func newUpgradable(t *testing.T) *upgradable {
	u := &upgradable{t: t}
	if released := os.Getenv("HOLDFAST_RELEASED"); released != "" {
		u.old = instead(released)
	} else {
		next, err := launch.Build("test/holdfast-next", "-X holdfast/internal/state/machine.withNext=yes")
		if err != nil {
			t.Fatal(err)
		}
		u.next = instead(next)
	}
	u.made = servertest.Members(t, 3, "--initial-cluster-token", t.Name())
	for i := range u.made {
		u.made[i].Through = u.old
	}
	u.members = servertest.StartCluster(t, u.made)
	return u
}

func (u *upgradable) ready(s *servertest.Server) {
	u.t.Helper()
	if err := s.Ready(); err != nil {
		u.t.Fatalf("a member does not answer: %v\n%s", err, s.Output())
	}
}

// instead returns a command that starts another binary in the place of the one that follows.
func instead(binary string) []string {
	return []string{"sh", "-c", "shift; exec " + binary + ` "$@"`, "sh"}
}

// change starts a member again, by the newer build or by the older one.
func (u *upgradable) change(i int, next bool) {
	u.t.Helper()
	u.members[i].Stop()
	m := u.made[i]
	if next {
		m.Through = u.next
	}
	u.members[i] = servertest.NewMember(u.t, m)
	u.members[i].Launch()
	u.ready(u.members[i])
}

func (u *upgradable) endpoints() (all []string) {
	for _, m := range u.made {
		all = append(all, m.Client)
	}
	return all
}

// upgrade runs a subcommand of "holdfast upgrade" against a member.
func (u *upgradable) upgrade(member int, args ...string) (string, error) {
	out, err := exec.Command(servertest.Binary(u.t), append([]string{"upgrade", "--endpoints", u.made[member].Client, "--command-timeout=1m"}, args...)...).CombinedOutput()
	return string(out), err
}

// versions waits until a member is connected to all others, and returns the machine version of the cluster
// and the newest that all members support.
func (u *upgradable) versions(member int) (current, supported uint32) {
	u.t.Helper()
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); {
		var status struct{ Version, Supported uint32 }
		out, err := u.upgrade(member, "status", "-w", "json")
		if err == nil && json.Unmarshal([]byte(out), &status) == nil && status.Supported > 0 {
			return status.Version, status.Supported
		}
		time.Sleep(50 * time.Millisecond)
	}
	out, err := u.upgrade(member, "status")
	u.t.Fatalf("the members are not connected: %v\n%s", err, out)
	return 0, 0
}

// This test replaces the members of a cluster under load by those of a newer build, one at a time, and
// then by the older build again. The machine version stays until "holdfast upgrade finish" raises it. No member
// differs, no alarm is raised, and no acknowledged write is lost. After the raise the old build refuses to start.
// HOLDFAST_RELEASED names the binary of a release to upgrade from. Without it, the newer build is this one with
// one more machine version.
func TestRollingUpgradeIntegration(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it builds another binary and runs three members of each")
	}
	u := newUpgradable(t)
	c, err := clientv3.New(clientv3.Config{Endpoints: u.endpoints(), Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, stop := context.WithCancel(context.Background())
	var group sync.WaitGroup
	var written [4]atomic.Int64 // the last acknowledged number of each writer
	for w := range written {
		group.Go(func() {
			pace := time.Tick(25 * time.Millisecond)
			for n := int64(1); ctx.Err() == nil; n++ {
				once, cancel := context.WithTimeout(ctx, 10*time.Second)
				if _, err := c.Put(once, fmt.Sprint("writer", w), fmt.Sprint(n)); err == nil {
					written[w].Store(n)
				}
				cancel()
				if u.old == nil { // the upgrade from a release runs under full load
					<-pace
				}
			}
		})
	}
	defer group.Wait()
	defer stop()
	progress := func(what string) {
		t.Helper()
		before := written[0].Load()
		for deadline := time.Now().Add(waitTimeout); written[0].Load() < before+10; {
			if time.Now().After(deadline) {
				t.Fatalf("%s: no writes", what)
			}
			time.Sleep(10 * time.Millisecond)
		}
		for compared := time.Now().Add(1200 * time.Millisecond); time.Now().Before(compared); { // twice the time between two marks
			time.Sleep(10 * time.Millisecond)
		}
		r, err := c.AlarmList(within(t))
		if err != nil || len(r.Alarms) != 0 {
			t.Fatalf("%s: the alarms are %v, %v", what, r, err)
		}
		for _, s := range u.members {
			if strings.Contains(s.Output(), "state differs") || strings.Contains(s.Output(), "states differ") {
				t.Fatalf("%s: a member has found a difference:\n%s", what, s.Output())
			}
		}
	}
	progress("at first")
	u.change(0, true)
	progress("one is upgraded")
	u.change(1, true)
	progress("two are upgraded")
	before, _ := u.versions(0)
	u.change(2, true)
	progress("all are upgraded")
	current, newest := u.versions(0)
	if current != before {
		t.Fatalf("the machine version has moved from %d to %d without a command", before, current)
	}
	for i := range u.members {
		u.change(i, false)
	}
	progress("all have gone back")
	u.change(0, true)
	u.change(1, true)
	if out, err := u.upgrade(0, "finish"); newest > before && (err == nil || !strings.Contains(out, `"m2"`)) {
		t.Fatalf("upgrade finish with a member of the old build: %v\n%s", err, out)
	}
	u.change(2, true)
	u.versions(1)
	for _, command := range [][]string{{"endpoint", "status"}, {"doctor"}} {
		r := servertest.Run(t, "", append(command, "--endpoints", u.made[1].Client)...)
		if reminds := strings.Contains(r.Stdout+r.Stderr, "holdfast upgrade finish"); reminds != (newest > before) {
			t.Errorf("%v at version %d of %d:\n%s%s", command, before, newest, r.Stdout, r.Stderr)
		}
	}
	for range 2 {
		if out, err := u.upgrade(1, "finish"); err != nil {
			t.Fatalf("upgrade finish: %v\n%s", err, out)
		}
	}
	progress("the version is raised")
	if current, _ := u.versions(1); current != newest {
		t.Fatalf("after upgrade finish the machine version is %d, not %d", current, newest)
	}
	stop()
	group.Wait()
	for w := range written {
		r, err := c.Get(within(t), fmt.Sprint("writer", w))
		if err != nil || len(r.Kvs) != 1 {
			t.Fatal(err)
		}
		var n int64
		if _, err := fmt.Sscan(string(r.Kvs[0].Value), &n); err != nil || n < written[w].Load() {
			t.Errorf("writer %d has acknowledged %d and reads %d", w, written[w].Load(), n)
		}
	}
	hashes := map[uint32]bool{}
	rev := servertest.Revision(t, c)
	for _, e := range u.endpoints() {
		h, err := c.HashKV(within(t), e, rev)
		if err != nil {
			t.Fatal(err)
		}
		hashes[h.Hash] = true
	}
	if len(hashes) != 1 {
		t.Errorf("the members have %d hashes", len(hashes))
	}

	u.restoresInOld(c)
	if newest == before {
		return // the release supports every version of this build
	}
	u.members[0].Stop()
	old := servertest.NewMember(t, u.made[0])
	old.Launch()
	if err := old.Wait(waitTimeout); err == nil || !strings.Contains(old.Output(), "newer version of Holdfast") {
		t.Errorf("the old build on a newer store: %v\n%s", err, old.Output())
	}

	// Nor does it join: it would be sent the whole store again and again.
	late := servertest.Member{Name: "late", DataDir: filepath.Join(t.TempDir(), "late"), Through: u.old,
		Client: "http://" + servertest.FreeAddress(t), Peer: "http://" + servertest.FreeAddress(t)}
	deadline := time.Now().Add(waitTimeout)
	added := func() bool { // the two have to be connected for a while
		_, err := c.MemberAddAsLearner(within(t), []string{late.Peer})
		if err != nil && time.Now().After(deadline) {
			t.Fatal(err)
		}
		return err == nil
	}
	for !added() {
		time.Sleep(100 * time.Millisecond)
	}
	initial := []string{late.Name + "=" + late.Peer}
	for _, m := range u.made {
		initial = append(initial, m.Name+"="+m.Peer)
	}
	late.Flags = []string{"--initial-advertise-peer-urls", late.Peer, "--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", "existing"}
	joins := servertest.NewMember(t, late)
	joins.Launch()
	if err := joins.Wait(waitTimeout); err == nil || !strings.Contains(joins.Output(), "newer version of Holdfast") {
		t.Errorf("the old build joins a newer cluster: %v", err)
	}
}

// restoresInOld checks that the older build restores and serves a snapshot of the upgraded cluster.
func (u *upgradable) restoresInOld(c *clientv3.Client) {
	t := u.t
	want, err := c.Get(within(t), "writer", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	snapshot := filepath.Join(t.TempDir(), "snapshot.db")
	m := servertest.Member{Name: "back", DataDir: filepath.Join(t.TempDir(), "back"), Through: u.old,
		Client: "http://" + servertest.FreeAddress(t), Peer: "http://" + servertest.FreeAddress(t)}
	m.Flags = []string{"--initial-advertise-peer-urls", m.Peer, "--initial-cluster", m.Name + "=" + m.Peer}
	for _, words := range [][]string{
		{servertest.Binary(t), "snapshot", "save", snapshot, "--endpoints", u.made[0].Client},
		slices.Concat(u.old, []string{servertest.Binary(t), "snapshot", "restore", snapshot, "--name", m.Name, "--data-dir", m.DataDir}, m.Flags),
	} {
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", words, err, out)
		}
	}
	s := servertest.NewMember(t, m)
	s.Launch()
	u.ready(s)
	defer s.Stop()
	back, err := clientv3.New(clientv3.Config{Endpoints: []string{m.Client}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer back.Close()
	got, err := back.Get(within(t), "writer", clientv3.WithPrefix())
	if err != nil || fmt.Sprint(got.Kvs) != fmt.Sprint(want.Kvs) {
		t.Errorf("the old build serves %v, %v from a snapshot of %v", got, err, want.Kvs)
	}
}
