package daemon_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/lib/ident"
	"holdfast/internal/testkit/membertest"
)

// idleWithLease returns a cluster with a lease of a minute, whose leader has not logged the time for five seconds.
func idleWithLease(t *testing.T) *membertest.Cluster {
	c := membertest.StartCluster(t, 3, defaultTimeouts...)
	mustSucceed(t)(c.Client(c.Leader()).Grant(t.Context(), 60))
	for began := time.Now(); unloggedTime(c.Leader()) < 5*time.Second; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > 30*time.Second {
			t.Fatal("the leader keeps logging the time")
		}
	}
	return c
}

// No member loses the unlogged time in a failover. A lease that is granted before the new leader's clock has started
// gets its whole TTL.
func TestFailoverKeepsLeaseTime(t *testing.T) {
	for _, grants := range []bool{false, true} {
		membertest.RunVirtual(t, fmt.Sprint("grants=", grants), func(t *testing.T) {
			c := idleWithLease(t)
			old := c.Leader()
			survivors := c.Others(old)
			for i, m := range survivors {
				c.Net.Delay(m.Host, survivors[1-i].Host, 30*time.Millisecond)
			}
			before, began := clusterTime(old), time.Now()
			c.Isolate(old)
			if grants {
				elected := func(m *membertest.Member) bool { return m.Node().Status().Leader == m.Node().MemberID() }
				for !slices.ContainsFunc(survivors, elected) && time.Since(began) < 30*time.Second {
					time.Sleep(time.Millisecond)
				}
				next := survivors[max(0, slices.IndexFunc(survivors, elected))]
				if _, started := next.Node().ClusterTime(); started {
					t.Fatal("the grant comes too late for this test")
				}
				lease, err := c.Client(next).Grant(t.Context(), 3)
				if err != nil {
					t.Fatal(err)
				}
				l, _ := next.Node().Leases().Get(ident.LeaseID(lease.ID))
				if left := time.Duration(l.Deadline) - clusterTime(next); left < 2500*time.Millisecond {
					t.Errorf("a new lease of 3 s has %v left", left)
				}
			}
			for ; time.Since(began) < 4*time.Second; time.Sleep(10 * time.Millisecond) {
				for _, m := range survivors {
					if passed := clusterTime(m) - before; passed < -500*time.Millisecond || passed > time.Since(began) {
						t.Fatalf("at %s, %v of cluster time have passed in %v", m.Name, passed, time.Since(began))
					}
				}
			}
		})
	}
}

// A member that has restarted has forgotten the unlogged time. If it wins the election, it learns that time from its
// voter. It usually wins, because it campaigns as soon as it is connected; the test must pass with either winner.
func TestRestartedLeaderLearnsTimeFromVoter(t *testing.T) {
	for round := range 3 {
		membertest.RunVirtual(t, fmt.Sprint(round), func(t *testing.T) {
			c := idleWithLease(t)
			old := c.Leader()
			before, began := clusterTime(old), time.Now()
			survivor, absent := c.Others(old)[0], c.Others(old)[1]
			absent.Kill()
			old.Kill()
			time.Sleep(5 * time.Second)
			c.Start(old)
			next := c.Leader(old, survivor)
			time.Sleep(50 * time.Millisecond)
			if passed := clusterTime(next) - before; passed < -500*time.Millisecond || passed > time.Since(began) {
				t.Errorf("%v of cluster time have passed in %v", passed, time.Since(began))
			}
		})
	}
}

// A new leader does not continue from a time after an entry that it lacks, although reports with such times reach it.
func TestTimeAfterLostEntryIsNotInherited(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := idleWithLease(t)
		old := c.Leader()
		lostAt := clusterTime(old)
		blockLog(c, old)
		time.Sleep(2 * time.Second)
		old.Kill()
		for _, m := range c.Others(old) {
			c.Net.Reset(old.Host, m.Host)
		}
		next := c.Leader(c.Others(old)...)
		time.Sleep(50 * time.Millisecond)
		if ahead := clusterTime(next) - lostAt; ahead > 100*time.Millisecond || ahead < -500*time.Millisecond {
			t.Errorf("the new leader's time is %v after that of the lost entry", ahead)
		}
	})
}

// Under random faults of a mostly idle cluster, no member ever counts a lease down faster than the real time.
func TestIdleLeasesUnderFaults(t *testing.T) {
	for seed := range uint64(2) {
		if leftOut(fmt.Sprint(seed), "0") {
			continue
		}
		membertest.RunVirtual(t, fmt.Sprint(seed), func(t *testing.T) {
			testIdleLeasesUnderFaults(t, rand.New(rand.NewPCG(seed, 0)))
		})
	}
}

func testIdleLeasesUnderFaults(t *testing.T, rng *rand.Rand) {
	const ttl, step = 600 * time.Second, 20 * time.Millisecond
	c := membertest.StartCluster(t, 3, defaultTimeouts...)
	leases := clientv3.RetryLeaseClient(c.Client(c.Members...))
	promised := map[ident.LeaseID]time.Time{}
	var grants sync.WaitGroup
	defer grants.Wait()
	// grantAndCheck asks for a new lease, and then checks all leases for a random time.
	grantAndCheck := func(longest time.Duration) {
		request := &pb.LeaseGrantRequest{ID: int64(len(promised) + 1), TTL: int64(ttl.Seconds())}
		promised[ident.LeaseID(request.ID)] = time.Now().Add(ttl)
		grants.Go(func() { _, _ = leases.LeaseGrant(t.Context(), request) }) // a fault may lose it
		for range rng.IntN(int(longest / step)) {
			time.Sleep(step)
			for _, m := range c.Members {
				if m.Member == nil {
					continue
				}
				synctest.Wait() // so the leases and the time are of one moment
				for _, l := range m.Node().Leases().All() {
					if early := time.Until(promised[l.ID]) + clusterTime(m) - time.Duration(l.Deadline); early > 0 {
						t.Fatalf("at %s, lease %v would end %v early", m.Name, l.ID, early)
					}
				}
			}
		}
	}
	for range 6 {
		grantAndCheck(10 * time.Second)
		leader := c.Leader()
		for _, m := range []*membertest.Member{leader, c.Others(leader)[rng.IntN(2)]}[:1+rng.IntN(2)] {
			faults := []func(){m.Kill, m.PowerCut, m.Stop, func() { c.Isolate(m) }}
			faults[rng.IntN(len(faults))]()
			grantAndCheck(3 * time.Second)
		}
		c.Net.HealAll()
		c.Start(slices.DeleteFunc(c.Others(), func(m *membertest.Member) bool { return m.Member != nil })...)
	}
	if c.Leader().Node().Leases().Len() == 0 {
		t.Error("no lease was granted")
	}
}
