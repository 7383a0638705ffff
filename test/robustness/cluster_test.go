package robustness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.uber.org/zap"

	"holdfast/internal/testkit/launch"
)

// patience limits each wait for a condition. It allows for a busy machine.
const patience = 3 * time.Minute

// lastGroup is the group id of the newest member. The firewall tells senders apart by their groups.
var lastGroup atomic.Uint32

// A cluster is three members. Only the goroutine of its test may call its methods.
type cluster struct {
	t       *testing.T
	dir     string // data and logs; it is kept if the test fails
	members []*member
}

// A member is one process of a cluster, over all its restarts.
type member struct {
	e2e.EtcdProcess // nil: the checker calls only EndpointsGRPC

	t                 *testing.T
	dir, client, peer string
	group             uint32
	flags             []string
	process           *launch.Process
	api               *clientv3.Client
}

func (m *member) EndpointsGRPC() []string { return []string{"http://" + m.client} }

// startCluster starts a cluster with random settings, and waits until all members serve reads.
func startCluster(t *testing.T) *cluster {
	dir, err := os.MkdirTemp("", "robustness")
	check(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the data, the logs and the clients' histories are in %s", dir)
		} else {
			check(t, os.RemoveAll(dir))
		}
	})
	c := &cluster{t: t, dir: dir}
	var initial []string
	for _, name := range []string{"a", "b", "c"} {
		m := &member{t: t, dir: filepath.Join(dir, name), client: freeAddress(t), peer: freeAddress(t), group: 61000 + lastGroup.Add(1)}
		m.flags = []string{
			"--name=" + name, "--data-dir=" + m.dir,
			"--listen-client-urls=http://" + m.client, "--advertise-client-urls=http://" + m.client,
			"--listen-peer-urls=http://" + m.peer, "--initial-advertise-peer-urls=http://" + m.peer,
		}
		c.members, initial = append(c.members, m), append(initial, name+"=http://"+m.peer)
	}
	heartbeat := oneOf(30, 50, 100)
	settings := []string{
		fmt.Sprint("--heartbeat-interval=", heartbeat), fmt.Sprint("--election-timeout=", 10*heartbeat),
		fmt.Sprint("--compaction-batch-limit=", oneOf(10, 100, 1000)),
		"--snapshot-catchup-entries=10", "--watch-progress-notify-interval=100ms",
	}
	t.Log(settings)
	for _, m := range c.members {
		m.flags = append(append(m.flags, settings...), "--initial-cluster="+strings.Join(initial, ","))
		m.start()
		m.api, err = clientv3.New(clientv3.Config{Endpoints: m.EndpointsGRPC(), Logger: zap.NewNop()})
		check(t, err)
		t.Cleanup(func() {
			m.api.Close()
			m.process.Kill()
		})
	}
	c.awaitWrites(0, c.members...)
	return c
}

func freeAddress(t *testing.T) string {
	address, err := launch.FreeAddress()
	check(t, err)
	t.Cleanup(func() { launch.Release(address) })
	return address
}

// asEtcd returns the cluster as the checker's type.
func (c *cluster) asEtcd() *e2e.EtcdProcessCluster {
	processes := &e2e.EtcdProcessCluster{}
	for _, m := range c.members {
		processes.Procs = append(processes.Procs, m)
	}
	return processes
}

// roles returns the leader and the followers, those in random order.
func (c *cluster) roles() (leader, follower, third *member) {
	c.await("a leader", func(ctx context.Context) error {
		for i, m := range c.members {
			status, err := m.api.Status(ctx, m.client)
			if err == nil && status.Leader == status.Header.MemberId {
				step := oneOf(1, 2)
				leader, follower, third = m, c.members[(i+step)%3], c.members[(i+2*step)%3]
				return nil
			}
		}
		return errors.New("no member leads")
	})
	return leader, follower, third
}

// awaitWrites waits until each of these members serves linearizable reads, and the revision has
// grown by n since the first such read.
func (c *cluster) awaitWrites(n int64, members ...*member) {
	var first int64
	for _, m := range members {
		c.await(fmt.Sprintf("%d more revisions at %s", n, m.dir), func(ctx context.Context) error {
			answer, err := m.api.Get(ctx, "key")
			if err != nil {
				return err
			}
			if first == 0 {
				first = answer.Header.Revision
			}
			if answer.Header.Revision < first+n {
				return fmt.Errorf("the revision went from %d to %d", first, answer.Header.Revision)
			}
			return nil
		})
	}
}

// await calls try until it succeeds.
func (c *cluster) await(what string, try func(context.Context) error) {
	c.t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
		err := try(ctx)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			c.t.Fatalf("waited in vain for %s: %v", what, err)
		}
	}
}

func (m *member) start() {
	binary, err := launch.Binary()
	check(m.t, err)
	cmd := exec.Command(binary, m.flags...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Gid: m.group}}
	m.process, err = launch.StartLogged(cmd, m.dir+".log")
	check(m.t, err)
}

// end ends the process with a signal. It must not have ended by itself.
func (m *member) end(signal syscall.Signal) {
	if !m.process.Running() {
		m.t.Fatalf("%s has ended by itself: %v", m.dir, m.process.Wait())
	}
	if err := m.process.End(signal); err != nil && m.process.Cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != signal {
		m.t.Fatalf("%s after the signal %q: %v", m.dir, signal, err)
	}
}

func port(address string) string {
	_, port, _ := net.SplitHostPort(address) // freeAddress has made it
	return port
}

func oneOf[T any](choices ...T) T { return choices[rand.IntN(len(choices))] }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
