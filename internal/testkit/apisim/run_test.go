package apisim

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"holdfast/internal/testkit/membertest"
)

var (
	first = flag.Uint64("first", 1, "the first seed")
	seeds = flag.Uint64("seeds", 9, "the number of seeds")
)

const (
	faultTime   = 20 * time.Second // faults begin during this time
	settleTime  = 3 * time.Second  // after the last fault, until all delayed commands have arrived
	finishLimit = 30 * time.Second // after that, until the clients must have finished
)

// TestSeeds checks A1 to A7.
func TestSeeds(t *testing.T) {
	count := *seeds
	if testing.Short() {
		count = 1
	}
	for seed := *first; seed < *first+count; seed++ {
		membertest.RunVirtual(t, fmt.Sprint(seed), func(t *testing.T) {
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("repeat with: go test ./internal/testkit/apisim -first=%d -seeds=1 -count=10", seed)
				}
			})
			newRun(t, seed).execute()
		})
	}
}

// run is one cluster with its faults and clients.
type run struct {
	*membertest.Cluster
	seed    uint64
	dir     string
	voters  []*membertest.Member // at the beginning
	conns   []*grpc.ClientConn   // one for each voter and observer
	root    context.Context      // has root's token, and ends when the clients must have finished
	began   time.Time
	over    atomic.Bool // the clients should finish
	clients uint64      // how many were made
	faults  faults
	groups  groups
	checks  sync.Map // the kinds of checks that were made
}

var memberFlags = []string{
	"--max-txn-ops=1000", "--min-free-bytes=1MiB", "--heartbeat-interval=100", "--election-timeout=1000",
}

// maxMembers is five voters, the observers and a learner.
const maxMembers = 5 + observers + 1

func newRun(t *testing.T, seed uint64) *run {
	size := 3
	if seed%4 == 0 {
		size = 5
	}
	if hasObservers(seed) {
		size += observers // they begin as voters
	}
	r := &run{Cluster: membertest.NewCluster(t, size, memberFlags...), seed: seed, dir: quickDir(t)}
	r.voters = r.Others()
	if seed%5 == 0 {
		learner := r.Add("learner")
		joins := []string{membertest.InitialCluster(r.Members...), "--initial-cluster-state=existing"}
		r.Configure(learner, append(joins, memberFlags...)...)
	}
	for i, m := range r.Members {
		// Snapshots need real files. Package membertest can stall any file system but vfs.Default.
		m.FS, m.Config.DataDir = errorfs.Wrap(vfs.Default, errorfs.Any()), filepath.Join(r.dir, m.Name)
		m.Options.Sizes.SpillBytes = 200
		m.Options.Sizes.SkipRecords = i % 3 // the members skip different keys, and must still agree
		m.Options.Env.Spilled = func() { time.Sleep(20 * time.Millisecond) }
		m.Options.Env.BeforeApply = func() { time.Sleep(time.Until(time.Unix(0, r.faults.applyAt[i].Load()))) }
		pause := backoff.Config{BaseDelay: 200 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second}
		conn, err := grpc.NewClient("passthrough:///"+m.ClientAddress, membertest.DialOption(t), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: pause, MinConnectTimeout: 5 * time.Second}))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(); m.End() })
		r.conns = append(r.conns, conn)
	}
	r.conns = r.conns[:size] // a learner refuses most calls
	r.Start(r.voters...)
	for _, learner := range r.Others(r.voters...) {
		r.Eventually("add the learner", func(ctx context.Context) error {
			add := &pb.MemberAddRequest{PeerURLs: []string{"http://" + learner.PeerAddress}, IsLearner: true}
			return errorOf(pb.NewClusterClient(r.conns[0]).MemberAdd(ctx, add))
		})
		r.Start(learner)
	}
	if hasObservers(seed) {
		r.makeObservers()
	}
	r.Leader()
	return r
}

// quickDir returns a temporary directory, in memory if possible, because the members sync thousands of times.
func quickDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "holdfast-apisim")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (r *run) execute() {
	root, cancel := context.WithCancel(r.enableAuth())
	r.root, r.began = root, time.Now()
	r.newClient().outlastStall()
	r.began = time.Now()
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	start := func(n int, work func(*client)) {
		for range n {
			c := r.newClient()
			running.Go(func() { work(c) })
		}
	}
	contests := []*contest{{service: locks}, {service: elections}}
	for _, contest := range contests {
		start(3, contest.compete)
	}
	start(5, (*client).holdLeases)
	start(4, (*client).holdSessions)
	start(1, (*client).changePermissions)
	start(2, (*client).writeGroups)
	start(1, (*client).resumeWatches)
	if hasObservers(r.seed) {
		start(1, (*client).changeRoles)
	}
	r.injectFaults(r.newClient())
	time.Sleep(settleTime)
	r.over.Store(true)
	defer time.AfterFunc(finishLimit, cancel).Stop()
	running.Wait()
	for _, m := range r.Members {
		if m.Member != nil && m.Node().Corrupt() { // both a divergence and a quarantine survive restarts
			r.T.Errorf("%s has diverged, or is in quarantine", m.Name)
		}
	}
	if root.Err() != nil {
		r.T.Fatalf("A2: the clients have not finished %v after the last fault", finishLimit)
	}
	for _, contest := range contests {
		contest.checkFree(r.newClient())
	}
	r.checkLeasesEnd()
	kinds := []string{"holder", "lease", "stall", "permission", "a snapshot", "a backup", "a list", "TimeToLive"}
	for _, kind := range kinds {
		if _, made := r.checks.Load(kind); !made {
			r.T.Errorf("the run has made no check of the kind %q", kind)
		}
	}
}

// check records that a kind of check was made, and fails the test unless it holds.
func (r *run) check(kind string, holds bool, format string, args ...any) {
	r.T.Helper()
	if r.checks.Store(kind, true); !holds {
		r.T.Errorf("%v: %s", time.Since(r.began), fmt.Sprintf(format, args...))
	}
}

// client makes the random choices of one goroutine.
type client struct {
	*run
	*rand.Rand
}

func (r *run) newClient() *client {
	r.clients++
	return &client{r, rand.New(rand.NewPCG(r.seed, r.clients))}
}

// fork returns a client for another goroutine.
func (c *client) fork() *client { return &client{c.run, rand.New(rand.NewPCG(c.Uint64(), 0))} }

// active reports whether the client should begin another round.
func (c *client) active() bool { return !c.over.Load() && c.root.Err() == nil }

// between returns a duration between two numbers of milliseconds.
func (c *client) between(least, most int) time.Duration {
	return time.Duration(least+c.IntN(most-least+1)) * time.Millisecond
}

// call is a request to one member.
type call func(context.Context, *grpc.ClientConn) error

// try makes a call as root at a random member.
func (c *client) try(timeout time.Duration, do call) error {
	ctx, cancel := context.WithTimeout(c.root, timeout)
	defer cancel()
	return do(ctx, c.conns[c.IntN(len(c.conns))])
}

// retry repeats a call with short timeouts until it succeeds. It returns the number of attempts, or 0 if the run has ended.
func (c *client) retry(do call) int {
	for attempts := 1; c.root.Err() == nil; attempts++ {
		if c.try(c.between(200, 2000), do) == nil {
			return attempts
		}
		time.Sleep(c.between(5, 100))
	}
	return 0
}

// atAll makes a call at all members at the same time.
func (r *run) atAll(ctx context.Context, timeout time.Duration, do func(context.Context, *grpc.ClientConn)) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, conn := range r.conns {
		calls.Go(func() { do(ctx, conn) })
	}
	calls.Wait()
}

// grant returns a new lease that outlasts the run.
func (c *client) grant() (id int64) {
	c.retry(func(ctx context.Context, conn *grpc.ClientConn) error {
		r, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})
		id = r.GetID()
		return err
	})
	return id
}

// errorOf drops the response of a call.
func errorOf[R any](_ R, err error) error { return err }
