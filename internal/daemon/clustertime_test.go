package daemon_test

import (
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/membertest"
)

func clusterTime(m *membertest.Member) time.Duration {
	elapsed, _ := m.Node().ClusterTime()
	return time.Duration(elapsed)
}

// unloggedTime returns by how much a crash of all members would lengthen leases.
func unloggedTime(leader *membertest.Member) time.Duration {
	return clusterTime(leader) - time.Duration(leader.Node().Applied().Elapsed)
}

// An idle leader logs the time about once in half the TTL of a lease, or 1 % of that of a token. Every member
// knows the time in between.
func TestIdleClusterTime(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, "--heartbeat-interval=100", "--election-timeout=1000", "--auth-token-ttl=200", "--bcrypt-cost=4")
		leader, running, must := c.Leader(), c.Others(), mustSucceed(t)
		client := c.Client(leader)
		expect := func(with string, limit time.Duration) {
			time.Sleep(time.Second)
			var most time.Duration
			for began := time.Now(); time.Since(began) < limit*3/2; time.Sleep(30 * time.Millisecond) {
				most = max(most, unloggedTime(leader))
				for _, m := range running {
					if behind := clusterTime(leader) - clusterTime(m); behind < 0 || behind > 500*time.Millisecond {
						t.Fatalf("with %s, a member's time is %v behind", with, behind)
					}
				}
			}
			if most > limit || most < limit-time.Second {
				t.Errorf("with %s, up to %v were not logged, want almost %v", with, most, limit)
			}
		}
		must(client.Grant(t.Context(), 400))
		time.Sleep(10 * time.Second) // the intervals of a new leader are shorter
		must(client.Grant(t.Context(), 8))
		expect("a lease", 4*time.Second)
		time.Sleep(time.Second)
		must(client.UserAdd(t.Context(), "root", "secret"))
		must(client.UserGrantRole(t.Context(), "root", "root"))
		must(client.AuthEnable(t.Context()))
		must(membertest.Connect(t, clientv3.Config{Endpoints: membertest.Endpoints(leader), Username: "root", Password: "secret"}))
		expect("a token", 2*time.Second)
		away := c.Others(leader)[0]
		running = c.Others(away)
		away.Kill()
		expect("a member away", 500*time.Millisecond)
	})
}

// A leader that stops loses no time, whether it hands over or starts again. After a crash no member is ahead of the new leader.
func TestIdleLeaderEnds(t *testing.T) {
	for _, tc := range []struct {
		members int
		crash   bool
	}{{1, false}, {3, false}, {3, true}} {
		membertest.RunVirtual(t, fmt.Sprintf("%+v", tc), func(t *testing.T) {
			c := membertest.StartCluster(t, tc.members)
			old := c.Leader()
			mustSucceed(t)(c.Client(old).Grant(t.Context(), 3600))
			for began := time.Now(); unloggedTime(old) < 3*time.Second; time.Sleep(100 * time.Millisecond) {
				if time.Since(began) > 20*time.Second {
					t.Fatal("the leader keeps logging the time")
				}
			}
			before, began := clusterTime(old), time.Now()
			if tc.crash {
				old.Kill()
			} else {
				old.Stop()
			}
			c.Start(old)
			time.Sleep(500 * time.Millisecond)
			now := clusterTime(c.Leader())
			if now > before+time.Since(began) || now < before && !tc.crash {
				t.Errorf("the time went from %v to %v in %v", before, now, time.Since(began))
			}
			for _, m := range c.Others() {
				if clusterTime(m) > now {
					t.Errorf("a member has the time %v, and the leader %v", clusterTime(m), now)
				}
			}
		})
	}
}
