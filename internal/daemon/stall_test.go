package daemon_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/daemon/wiring"
	"holdfast/internal/lib/ident"
	"holdfast/internal/testkit/membertest"
)

// These tests hold that a lease survives while nothing commits, if its holder keeps renewing it.

var appUser = clientv3.Config{Username: "app", Password: "secret"}

// enableUser turns authentication on, and returns the settings of a user other than root, who may use all keys.
func enableUser(c *membertest.Cluster, t *testing.T) clientv3.Config {
	admin, must, ctx := c.Client(c.Leader()), mustSucceed(t), t.Context()
	must(admin.RoleAdd(ctx, "app"))
	must(admin.RoleGrantPermission(ctx, "app", "\x00", "\x00", clientv3.PermissionType(clientv3.PermReadWrite)))
	for _, name := range []string{"root", "app"} {
		must(admin.UserAdd(ctx, name, "secret"))
		must(admin.UserGrantRole(ctx, name, name))
	}
	must(admin.AuthEnable(ctx))
	return appUser
}

func connectAs(t testing.TB, user clientv3.Config, members ...*membertest.Member) *clientv3.Client {
	t.Helper()
	user.Endpoints = membertest.Endpoints(members...)
	client, err := membertest.Connect(t, user)
	if err != nil {
		t.Fatal(err)
	}
	return client
}

// holdSession keeps a lease of 5 s with a key alive, and fails the test if the session ends before ctx.
func holdSession(ctx context.Context, t *testing.T, client *clientv3.Client) {
	lease, err := client.Grant(ctx, 5)
	if err == nil {
		_, err = client.Put(ctx, fmt.Sprint("session/", lease.ID), "", clientv3.WithLease(lease.ID))
	}
	if err != nil {
		t.Error(err)
		return
	}
	began := time.Now()
	responses, _ := client.KeepAlive(ctx, lease.ID)
	for range responses {
	}
	if ctx.Err() == nil {
		t.Errorf("a session at %v has ended after %v", client.Endpoints(), time.Since(began))
	}
}

// awaitEachResponse keeps a lease of 5 s alive until ctx ends, as the libraries do that have one stream and count its
// responses (renewal.L1).
func awaitEachResponse(ctx context.Context, t *testing.T, leases pb.LeaseClient) {
	lease, _ := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 5})
	stream, err := leases.LeaseKeepAlive(t.Context())
	if err != nil {
		t.Error(err)
		return
	}
	for ; ctx.Err() == nil; time.Sleep(5 * time.Second / 3) {
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: lease.GetID()}) // Recv has the error
		if r, err := stream.Recv(); r.GetTTL() != 5 {
			t.Errorf("a client that awaits each response gets %v, %v", r, err)
			return
		}
	}
	_ = stream.CloseSend()
	if r, err := stream.Recv(); err == nil {
		t.Errorf("a response without a request: %v", r)
	}
}

// stalls are faults of the whole log. The first member is the leader.
var stalls = map[string]struct {
	members int
	begin   func(c *membertest.Cluster, m []*membertest.Member)
}{
	"the only member": {1, func(_ *membertest.Cluster, m []*membertest.Member) { m[0].StallDisk() }},
	"both followers": {3, func(_ *membertest.Cluster, m []*membertest.Member) {
		m[1].StallDisk()
		m[2].StallDisk()
	}},
	"one follower after the other": {3, func(_ *membertest.Cluster, m []*membertest.Member) {
		m[1].StallDisk()
		time.AfterFunc(4*time.Second, m[2].StallDisk)
	}},
	"the leader and a follower": {3, func(_ *membertest.Cluster, m []*membertest.Member) {
		m[0].StallDisk()
		m[1].StallDisk()
	}},
	"a full disk, then the other follower": {3, func(c *membertest.Cluster, m []*membertest.Member) {
		fillUp(c, m[1], connectAs(c.T, appUser, m[0]))
		time.AfterFunc(4*time.Second, m[2].StallDisk)
	}},
	"syncs of 4 s": {3, func(_ *membertest.Cluster, m []*membertest.Member) {
		for _, each := range m {
			each.SlowDisk(4 * time.Second)
		}
	}},
	"the leader just before its followers": {3, func(c *membertest.Cluster, m []*membertest.Member) {
		atFollower := connectAs(c.T, appUser, m[1])
		m[0].StallDisk()
		c.Put(atFollower, "committed without the leader", "")
		m[1].StallDisk()
		m[2].StallDisk()
	}},
	"a backlog on slow links": {3, func(c *membertest.Cluster, m []*membertest.Member) {
		c.Net.Throttle(m[0].Host, m[1].Host, 10_000)
		c.Net.Throttle(m[0].Host, m[2].Host, 10_000)
	}},
}

// No lease of 5 s is lost in a stall of a minute, at any member, with a password and beside a writer. The holders renew
// at different times. Their leases end when they stop.
func TestLeasesOutlastStalledLogIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("TestLeasesOutlastStalledLog has the same goroutines")
	}
	testStalls(t, time.Minute, slices.Sorted(maps.Keys(stalls))...)
}

// The same holds in shorter stalls, which still outlast the TTL and the timeout of a request.
func TestLeasesOutlastStalledLog(t *testing.T) {
	testStalls(t, 15*time.Second, "the only member", "one follower after the other")
}

func testStalls(t *testing.T, lasts time.Duration, names ...string) {
	const writeInterval = 400 * time.Millisecond
	for _, name := range names {
		stall := stalls[name]
		membertest.RunVirtual(t, name, func(t *testing.T) {
			c := membertest.NewCluster(t, stall.members, defaultTimeouts...)
			for _, m := range c.Members {
				// Pebble waits for room in its memtables with a mutex held, which would stop the virtual time.
				m.Options.Sizes = wiring.Sizes{SegmentBytes: 2 << 20, MemTableBytes: 4 << 20}
			}
			startOnGaugedDisks(c)
			members := append([]*membertest.Member{c.Leader()}, c.Others(c.Leader())...)
			user := enableUser(c, t)
			ctx, stop := context.WithCancel(t.Context())
			var clients sync.WaitGroup
			for i := range 6 {
				client := connectAs(t, user, members[i%len(members)])
				clients.Go(func() { holdSession(ctx, t, client) })
				clients.Go(func() { awaitEachResponse(ctx, t, clientv3.RetryLeaseClient(client)) })
				time.Sleep(350 * time.Millisecond)
			}
			writer := connectAs(t, user, members[0])
			stall.begin(c, members)
			for range lasts / writeInterval {
				clients.Go(func() { _ = putWithin(writer, time.Second, "other", 5000) })
				time.Sleep(writeInterval)
			}
			c.Net.HealAll()
			for _, m := range members {
				m.ResumeDisk()
			}
			time.Sleep(lasts / 3)
			stop()
			clients.Wait()
			time.Sleep(5500 * time.Millisecond)
			if left := c.Leader().Node().Leases().All(); len(left) > 0 {
				t.Errorf("%d abandoned leases have not ended", len(left))
			}
		})
	}
}

// One session may have more leases than other streams have unanswered requests.
func TestManyLeasesOutlastStallIntegration(t *testing.T) {
	if testing.Short() {
		t.Skip("TestLeasesOutlastStalledLog has the same goroutines")
	}
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 1, defaultTimeouts...)
		client := c.Client(c.Leader())
		ctx, stop := context.WithCancel(t.Context())
		var sessions sync.WaitGroup
		for range 60 {
			for range 100 {
				sessions.Go(func() { holdSession(ctx, t, client) })
			}
			time.Sleep(30 * time.Millisecond)
		}
		time.Sleep(time.Second)
		c.Members[0].StallDisk()
		time.Sleep(10 * time.Second)
		c.Members[0].ResumeDisk()
		time.Sleep(3 * time.Second)
		stop()
		sessions.Wait()
	})
}

// The cluster time stands still on all members while nothing commits, and only then. It never runs backwards.
func TestClusterTimeInStall(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, append([]string{"--auth-token-ttl=25"}, defaultTimeouts...)...)
		leader := c.Leader()
		expect := func(with string, lasts, least, most time.Duration) {
			first := clusterTime(leader)
			last := first
			for range lasts / (50 * time.Millisecond) {
				time.Sleep(50 * time.Millisecond)
				now := clusterTime(leader)
				if now < last || now > last+50*time.Millisecond {
					t.Fatalf("with %s, the time jumps from %v to %v", with, last, now)
				}
				last = now
			}
			if passed := last - first; passed < least || passed > most {
				t.Errorf("with %s, %v of cluster time pass in %v", with, passed, lasts)
			}
		}
		expect("an idle cluster", 5*time.Second, 5*time.Second, 5*time.Second)
		connectAs(t, enableUser(c, t), leader)
		for _, m := range c.Members {
			m.SlowDisk(700 * time.Millisecond)
		}
		expect("slow disks", 10*time.Second, 10*time.Second, 10*time.Second)
		for _, m := range c.Members {
			m.StallDisk()
		}
		expect("stalled disks", 30*time.Second, 0, 2*time.Second)
		for _, m := range c.Members {
			if ahead := clusterTime(m) - clusterTime(leader); ahead > 0 {
				t.Errorf("%s is %v ahead of the leader", m.Name, ahead)
			}
			m.ResumeDisk()
		}
		time.Sleep(time.Second) // the stalled syncs are still slow ones
		expect("working disks", 5*time.Second, 5*time.Second, 5*time.Second)
		if leader.Node().Auth().Tokens() == 0 {
			t.Error("the token has expired in the stall")
		}
	})
}

// A leader assures nothing for a lease whose revocation its followers have committed, even if its own log lacks that.
func TestNoAssuranceAfterRevocation(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c, must := startFaultyCluster(t), mustSucceed(t)
		client := c.Client(c.follower)
		for id := range int64(2) {
			must(clientv3.RetryLeaseClient(client).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: id + 1, TTL: 60}))
		}
		c.leader.StallDisk()
		c.Put(client, "the writer waits for this sync", "")
		must(client.Revoke(t.Context(), 1))
		assured, err := c.leader.Node().AssuredTTLs(t.Context(), []ident.LeaseID{1, 2})
		if err != nil || assured[0] != 0 || assured[1] < 59*time.Second {
			t.Errorf("the revoked lease and another have %v, %v", assured, err)
		}
	})
}
