package daemon_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/lib/ident"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/sim/check"
)

// faultyCluster is three members with the default timing, of which one is about to half live.
type faultyCluster struct {
	*membertest.Cluster
	leader, follower *membertest.Member
	stalledApplier   atomic.Pointer[membertest.Member]
}

func startFaultyCluster(t *testing.T, flags ...string) *faultyCluster {
	c := &faultyCluster{Cluster: membertest.NewCluster(t, 3, append([]string{"--heartbeat-interval=100", "--election-timeout=1000"}, flags...)...)}
	for _, m := range c.Members {
		m.Options.Env.BeforeApply = func() {
			for c.stalledApplier.Load() == m {
				time.Sleep(100 * time.Millisecond)
			}
		}
	}
	for _, m := range c.Members {
		m.Launch()
	}
	for _, m := range c.Members {
		if err := m.Await(); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(c.heal)
	c.leader = c.Leader()
	c.follower = c.Others(c.leader)[0]
	return c
}

func (c *faultyCluster) heal() {
	c.Net.HealAll()
	c.stalledApplier.Store(nil)
	for _, m := range c.Members {
		m.ResumeDisk()
	}
}

// enableRoot turns authentication on, and returns the settings of a client that logs in.
func (c *faultyCluster) enableRoot(t *testing.T) clientv3.Config {
	client := c.Client(c.leader)
	_, _ = client.UserAdd(t.Context(), "root", "secret")
	_, _ = client.UserGrantRole(t.Context(), "root", "root")
	if _, err := client.AuthEnable(t.Context()); err != nil {
		t.Fatal(err)
	}
	return clientv3.Config{Username: "root", Password: "secret"}
}

// lastingFaults are the faults of one member that clients must not notice.
var lastingFaults = map[string]func(c *faultyCluster){
	"the leader's log stalls":     func(c *faultyCluster) { c.leader.StallDisk() },
	"a follower's log stalls":     func(c *faultyCluster) { c.follower.StallDisk() },
	"the leader's applier stalls": func(c *faultyCluster) { c.stalledApplier.Store(c.leader) },
	"a follower's applier stalls": func(c *faultyCluster) { c.stalledApplier.Store(c.follower) },
	"the leader is cut off":       func(c *faultyCluster) { c.Isolate(c.leader) },
	"a follower is cut off":       func(c *faultyCluster) { c.Isolate(c.follower) },
	"the leader cannot send": func(c *faultyCluster) {
		for _, m := range c.Others(c.leader) {
			c.Net.Cut(c.leader.Host, m.Host)
		}
	},
	"the leader cannot receive": func(c *faultyCluster) {
		for _, m := range c.Others(c.leader) {
			c.Net.Cut(m.Host, c.leader.Host)
		}
	},
	"one link is cut": func(c *faultyCluster) {
		c.Net.Cut(c.leader.Host, c.follower.Host)
		c.Net.Cut(c.follower.Host, c.leader.Host)
	},
}

// The times of a run, from its start.
const (
	faultBegins = 3 * time.Second
	faultEnds   = faultBegins + 15*time.Second
	loadEnds    = faultEnds + 5*time.Second
)

// application is unchanged clients of clientv3 that have all endpoints, with what they have observed.
type application struct {
	seed  uint64
	began time.Time
	mu    struct {
		sync.Mutex
		history check.History
		step    uint64
		acked   map[int64]time.Time // when each revision was acknowledged
		seen    []map[int64]time.Time
		ended   []string // leases and watches that have ended
	}
}

// runApplication sends 40 requests a second while a fault begins and ends. Nine more clients each keep a lease of 5 s
// alive and watch all keys. Every fourth request waits longer than the members do, so that it gets their error.
func runApplication(t *testing.T, c *faultyCluster, fault func(*faultyCluster), config clientv3.Config) *application {
	a := &application{seed: seed.Rand(t).Uint64(), began: time.Now()}
	a.mu.acked = map[int64]time.Time{}
	config.Endpoints = membertest.Endpoints(c.Members...)
	connect := func() *clientv3.Client {
		client, err := membertest.Connect(t, config)
		if err != nil {
			t.Fatal(err)
		}
		return client
	}
	ctx, stop := context.WithCancel(t.Context())
	var streams, requests sync.WaitGroup
	for i := range 9 {
		client := connect()
		streams.Go(func() { a.keepLease(ctx, client, time.Duration(i)*230*time.Millisecond) })
		streams.Go(func() { a.watch(ctx, client) })
	}
	time.AfterFunc(faultBegins, func() { fault(c) })
	time.AfterFunc(faultEnds, c.heal)
	client := connect()
	for n := 0; time.Since(a.began) < loadEnds; n++ {
		timeout := 2 * time.Second
		if n%4 == 0 {
			timeout = 10 * time.Second
		}
		requests.Go(func() { a.request(client, n, timeout) })
		time.Sleep(25 * time.Millisecond)
	}
	requests.Wait()
	time.Sleep(3 * time.Second)
	stop()
	streams.Wait()
	return a
}

// now returns the next moment. The caller holds mu.
func (a *application) now() check.Moment {
	a.mu.step++
	return check.Moment{Step: a.mu.step, At: time.Since(a.began)}
}

func checkedKV(kv *mvccpb.KeyValue) check.KV {
	return check.KV{Key: string(kv.Key), Value: string(kv.Value), CreateRevision: ident.Revision(kv.CreateRevision),
		ModRevision: ident.Revision(kv.ModRevision), Version: kv.Version}
}

// request puts a value that no other request has, or reads a key.
func (a *application) request(client *clientv3.Client, n int, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	random := rand.New(rand.NewPCG(a.seed, uint64(n))) // its own, because requests overlap
	key := fmt.Sprint("key/", random.IntN(40))
	a.mu.Lock()
	op := check.Operation{ID: len(a.mu.history.Operations), Client: n, Call: a.now()}
	a.mu.history.Operations = append(a.mu.history.Operations, op)
	a.mu.Unlock()
	var err error
	if random.IntN(3) == 0 { // a fixed order would send all reads to one of the three members
		op.Range = &check.Range{Key: key}
		var r *clientv3.GetResponse
		if r, err = client.Get(ctx, key); err == nil {
			op.Range.Result = &check.RangeResult{Revision: ident.Revision(r.Header.Revision), Count: r.Count}
			for _, kv := range r.Kvs {
				op.Range.Result.KVs = append(op.Range.Result.KVs, checkedKV(kv))
			}
		}
	} else {
		op.Put = &check.Put{Key: key, Value: fmt.Sprint(n), PrevKV: true}
		var r *clientv3.PutResponse
		if r, err = client.Put(ctx, key, op.Put.Value, clientv3.WithPrevKV()); err == nil {
			op.Put.Result = &check.PutResult{Revision: ident.Revision(r.Header.Revision)}
			if r.PrevKv != nil {
				op.Put.Result.Prev = new(checkedKV(r.PrevKv))
			}
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if op.Return, op.Outcome = a.now(), check.Done; err != nil {
		op.Outcome, op.Error = check.Unknown, err.Error()
	} else if op.Put != nil {
		a.mu.acked[int64(op.Put.Result.Revision)] = time.Now()
	}
	a.mu.history.Operations[op.ID] = op
}

func (a *application) recordEnd(ctx context.Context, what string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if ctx.Err() == nil {
		a.mu.ended = append(a.mu.ended, fmt.Sprintf("%s after %v", what, time.Since(a.began)-faultBegins))
	}
}

// keepLease keeps a lease alive. Different delays spread the renewals over their interval.
func (a *application) keepLease(ctx context.Context, client *clientv3.Client, delay time.Duration) {
	defer a.recordEnd(ctx, "a lease")
	time.Sleep(delay)
	if lease, err := client.Grant(ctx, 5); err == nil {
		answers, _ := client.KeepAlive(ctx, lease.ID)
		for range answers {
		}
	}
}

// watch records when each revision arrives.
func (a *application) watch(ctx context.Context, client *clientv3.Client) {
	defer a.recordEnd(ctx, "a watch")
	seen := map[int64]time.Time{}
	for r := range client.Watch(clientv3.WithRequireLeader(ctx), "key/", clientv3.WithPrefix(), clientv3.WithRev(1)) {
		for _, e := range r.Events {
			seen[e.Kv.ModRevision] = time.Now()
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.seen = append(a.mu.seen, seen)
}

// failures counts the requests that began during the fault and took more than 2 s or failed. late are those among them
// that began more than 3 s after the fault.
func (a *application) failures() (all, failed int, late []string) {
	for _, op := range a.mu.history.Operations {
		if op.Call.At < faultBegins {
			continue
		}
		if op.Call.At < faultEnds {
			all++
		}
		if op.Outcome != check.Done || op.Return.At-op.Call.At > 2*time.Second {
			if failed++; op.Call.At > faultBegins+3*time.Second {
				late = append(late, fmt.Sprintf("%v: %s", op.Call.At-faultBegins, op.Error))
			}
		}
	}
	return all, failed, late
}

// checkUnnoticed fails the test unless the clients have hardly noticed the fault, and their history is linearizable.
func (a *application) checkUnnoticed(t *testing.T) {
	t.Helper()
	all, failed, late := a.failures()
	var behind time.Duration
	for _, seen := range a.mu.seen {
		for revision, acked := range a.mu.acked {
			at, ok := seen[revision]
			if !ok {
				at = time.Now()
			}
			behind = max(behind, at.Sub(acked))
		}
	}
	t.Logf("%d of %d requests fail; watches are up to %v behind", failed, all, behind)
	if len(late) > 0 || failed*20 > all || behind > 3*time.Second || len(a.mu.ended) > 0 {
		t.Errorf("%d requests fail late: %q; these have ended: %q", len(late), late[:min(len(late), 5)], a.mu.ended)
	}
	if v := (check.Linearizable{}).Judge(&a.mu.history); len(v.Violations) > 0 || v.Undecided > 0 || v.Judged == 0 {
		t.Errorf("linearizability: %+v", v)
	}
}

// Under each lasting fault of one member, no request fails that begins 3 s after the fault, and at most 5 % fail in its
// first 15 s. No lease of 5 s is lost, and no watch falls 3 s behind.
func TestOneUnhealthyMember(t *testing.T) {
	for name, fault := range lastingFaults {
		if leftOut(name, "the leader's log stalls", "a follower is cut off") {
			continue
		}
		membertest.RunVirtual(t, name, func(t *testing.T) {
			runApplication(t, startFaultyCluster(t), fault, clientv3.Config{}).checkUnnoticed(t)
		})
	}
}

// The same holds under grpc-go, and for clients that log in before each stream.
func TestOneUnhealthyMemberInOtherSettingsIntegration(t *testing.T) {
	for _, name := range []string{"a follower's log stalls", "a follower is cut off"} {
		if leftOut(name, "a follower is cut off") {
			continue
		}
		membertest.RunVirtual(t, "grpc-go/"+name, func(t *testing.T) {
			runApplication(t, startFaultyCluster(t, "--grpc-server=grpc-go"), lastingFaults[name], clientv3.Config{}).checkUnnoticed(t)
		})
		membertest.RunVirtual(t, "password/"+name, func(t *testing.T) {
			c := startFaultyCluster(t)
			runApplication(t, c, lastingFaults[name], c.enableRoot(t)).checkUnnoticed(t)
		})
	}
}

// With --turn-clients-away=false the member keeps its clients, and their requests fail for as long as the fault lasts.
func TestUnhealthyMemberKeepsClients(t *testing.T) {
	if testing.Short() {
		t.Skip("TestOneUnhealthyMember has the same goroutines")
	}
	membertest.Virtual(t, func(t *testing.T) {
		a := runApplication(t, startFaultyCluster(t, "--turn-clients-away=false"), lastingFaults["a follower is cut off"], clientv3.Config{})
		if all, _, late := a.failures(); len(late) < all/6 {
			t.Errorf("only %d of %d requests fail late", len(late), all)
		}
	})
}

// The checker catches a member that invites the retry of a put that it has proposed. An interceptor below the retries of
// clientv3 makes that mistake for it.
func TestRetryAfterProposalIsCaught(t *testing.T) {
	if testing.Short() {
		t.Skip("TestOneUnhealthyMember has the same goroutines")
	}
	mistake := func(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
		soon, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		err := invoke(soon, method, request, response, conn, o...)
		if method == pb.KV_Put_FullMethodName && status.Code(err) == codes.DeadlineExceeded {
			return status.Error(codes.Unavailable, "there is no connection available")
		}
		return err
	}
	membertest.Virtual(t, func(t *testing.T) {
		a := runApplication(t, startFaultyCluster(t), lastingFaults["a follower's applier stalls"],
			clientv3.Config{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(mistake)}})
		if v := (check.Linearizable{}).Judge(&a.mu.history); len(v.Violations) == 0 {
			t.Errorf("puts that were applied twice pass: %+v", v)
		}
	})
}
