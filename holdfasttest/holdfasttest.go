// Package holdfasttest runs Holdfast for the tests of programs that use etcd's API.
//
//	func TestRegistry(t *testing.T) {
//		client := holdfasttest.Start(t).Client
//		…
//	}
//
// The members run in the process of the test. They listen on free ports of the loopback interface, keep their files in
// memory, and stop when the test ends. Only the goroutine of the test may call the methods of Cluster and Member.
//
// The members write no log, and cannot serve snapshots, which need a disk. Package holdfast starts members that do
// both.
//
// # Faults
//
// A [Member] can be stopped, crashed, restarted, and cut off from the other members. A [Client] can be cut off from
// the cluster, and can lose the response to a write.
//
// # Virtual time
//
// Members that are started inside [testing/synctest.Test] use its clock, so a test need not wait for leases and
// timeouts. Their network is then in memory, and only the clients of this package and those made from
// [Client.Config] reach it.
//
// docs/go-tests.md has the limits of virtual time, and says what importing this package does to a module.
package holdfasttest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cluster/node"
	"holdfast/internal/daemon"
	"holdfast/internal/daemon/wiring"
)

// TB is the part of testing.TB that this package needs. A TestMain can provide its own.
type TB interface {
	Helper()
	Cleanup(func())
	Fatalf(format string, args ...any)
}

// timeout limits a start, and the wait for a leader.
const timeout = time.Minute

// Cluster is several members.
type Cluster struct {
	Members []*Member
	Client  *clientv3.Client // uses all members

	t         TB
	network   *network
	endpoints []string
}

// Member is one member. Its endpoint and its data stay the same across restarts.
type Member struct {
	Endpoint string           // such as http://127.0.0.1:41234
	Client   *clientv3.Client // uses only this member

	t       TB
	network *network
	address string // for clients
	peer    string // the address for other members
	config  daemon.Config
	files   vfs.FS
	running *daemon.Member // nil while it is stopped
}

// Start starts a single member. flags are those of "holdfast serve", such as "--max-txn-ops=1000". They must not set
// names, URLs, TLS or logging.
func Start(t TB, flags ...string) *Member {
	t.Helper()
	return start(t, 1, flags).Members[0]
}

// StartCluster starts three members, and returns when they have a leader. Each gets flags, as with Start.
func StartCluster(t TB, flags ...string) *Cluster {
	t.Helper()
	return start(t, 3, flags)
}

func start(t TB, size int, flags []string) *Cluster {
	t.Helper()
	network := newNetwork(t)
	c := &Cluster{t: t, network: network}
	var peers []string
	for i := range size {
		m := &Member{t: t, network: network, peer: network.reserve(t), address: network.reserve(t), files: vfs.NewMem()}
		m.Endpoint = "http://" + m.address
		t.Cleanup(m.Stop)
		c.Members, c.endpoints = append(c.Members, m), append(c.endpoints, m.Endpoint)
		peers = append(peers, fmt.Sprintf("m%d=http://%s", i, m.peer))
	}
	for i, m := range c.Members {
		var err error
		m.config, err = daemon.ParseConfig(append([]string{
			fmt.Sprint("--name=m", i), "--data-dir=data", "--initial-cluster=" + strings.Join(peers, ","),
			"--listen-client-urls=" + m.Endpoint, "--listen-peer-urls=http://" + m.peer, "--initial-advertise-peer-urls=http://" + m.peer,
			"--block-cache-bytes=8MiB", "--bcrypt-cost=4",
		}, flags...)...)
		check(t, "read the flags", err)
		check(t, "read the flags", checkVirtualTime(&m.config))
	}
	var starts sync.WaitGroup
	failures := make([]error, size)
	for i, m := range c.Members {
		starts.Go(func() { failures[i] = m.start() })
	}
	starts.Wait()
	check(t, "start", errors.Join(failures...))
	for _, m := range c.Members {
		m.Client = m.NewClient().Client
	}
	c.Client = c.NewClient().Client
	c.Leader()
	return c
}

func (m *Member) start() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	m.network.revive(m.peer, m.address)
	m.running, err = daemon.Start(ctx, m.config, daemon.Options{
		FS:    m.files,
		Sizes: wiring.Sizes{SegmentBytes: 256 << 10, MemTableBytes: 4 << 20}, // small files make the start fast
		Env:   daemon.Environment{Listen: m.network.listen, Dial: m.dial},
	})
	return err
}

func (m *Member) dial(ctx context.Context, kind, address string) (net.Conn, error) {
	return m.network.dial(ctx, m.peer, kind, address)
}

// Stop stops the member as SIGTERM does, unless it is stopped already.
func (m *Member) Stop() {
	m.t.Helper()
	if running := m.running; running != nil {
		m.running = nil
		defer m.network.refuse(m.peer, m.address)
		if err := running.Close(); !errors.Is(err, node.ErrRemoved) {
			check(m.t, "stop", err)
		}
	}
}

// errCrashed is the failure with which Crash ends a member.
var errCrashed = errors.New("the test has crashed this member")

// Crash ends the member as SIGKILL does, unless it is stopped already. Its connections break, pending calls get no
// response, and a leader does not hand over. Restart recovers every acknowledged write from the member's log.
func (m *Member) Crash() {
	m.t.Helper()
	running := m.running
	if running == nil {
		return
	}
	m.running = nil
	// The connections go first, so that nobody hears what the member says while its goroutines end.
	m.network.crash(m.peer, m.address)
	// Once the member knows of a failure, Close skips --shutdown-delay and does not flush the store.
	running.Node().Fail(errCrashed)
	<-running.Done()
	err := running.Close()
	expected := errors.Is(err, errCrashed) || errors.Is(err, node.ErrRemoved)
	if !expected || errors.Is(err, daemon.ErrStillOpen) {
		check(m.t, "crash", err)
	}
}

// Restart stops the member if it runs, and starts it again. Without a quorum, that takes five seconds.
func (m *Member) Restart() {
	m.t.Helper()
	m.Stop()
	check(m.t, "restart", m.start())
}

// Isolate cuts the member off from the other members, until Reconnect. Clients still reach it, so calls of
// Cluster.Client can time out, as they would with a real partition.
func (m *Member) Isolate() { m.network.isolate(m.peer) }

// Reconnect ends Isolate.
func (m *Member) Reconnect() { m.network.reconnect(m.peer) }

// Leader waits until a member leads and reaches a quorum, and returns it. After a minute the test fails.
func (c *Cluster) Leader() *Member {
	c.t.Helper()
	for began := time.Now(); time.Since(began) < timeout; time.Sleep(5 * time.Millisecond) {
		for _, m := range c.Members {
			if m.leads() {
				return m
			}
		}
	}
	c.t.Fatalf("holdfasttest: no member leads after %v", timeout)
	return nil
}

func (m *Member) leads() bool {
	if m.running == nil || !m.running.Node().Status().Leading {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	return m.running.Node().ReadIndex(ctx) == nil && m.running.Node().Status().Leading
}

func check(t TB, step string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("holdfasttest: %s: %v", step, err)
	}
}
