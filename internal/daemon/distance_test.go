package daemon_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
	"holdfast/internal/testkit/memnet"
	"holdfast/internal/testkit/seed"
)

const regionRoundTrip = 70 * time.Millisecond

// moveAway puts each of the given members into a region of its own.
func moveAway(c *membertest.Cluster, far ...*membertest.Member) {
	for _, m := range far {
		for _, other := range c.Others(m) {
			c.Net.Delay(m.Host, other.Host, regionRoundTrip/2)
			c.Net.Delay(other.Host, m.Host, regionRoundTrip/2)
		}
	}
}

// A linearizable read does not wait for the round trips of earlier ones.
func TestConcurrentReadsOverLongLink(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, defaultTimeouts...)
		moveAway(c, c.Members...)
		for _, m := range c.Members {
			client := c.Client(m)
			c.Put(client, "key", "value")
			var slow atomic.Int64
			var reads sync.WaitGroup
			for range 100 {
				time.Sleep(seed.Duration(t, 4*time.Millisecond))
				reads.Go(func() {
					began := time.Now()
					_, err := client.Get(t.Context(), "key")
					if err != nil || time.Since(began)-2*memnet.DefaultDelay > regionRoundTrip*115/100 {
						slow.Add(1)
					}
				})
			}
			if reads.Wait(); slow.Load() > 0 {
				t.Errorf("%d reads at %s are slow or have failed", slow.Load(), m.Name)
			}
		}
	})
}

// Restarts keep leadership at the near members. A far leader stays, and "status" names it.
func TestFarLeader(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, defaultTimeouts...)
		far := c.Members[0]
		for _, m := range c.Members {
			if m.ID() < far.ID() { // it would win a tie
				far = m
			}
		}
		if err := c.Leader().Node().TransferLeadership(t.Context(), far.Node().MemberID()); err != nil {
			t.Fatal(err)
		}
		moveAway(c, far)
		facts := func() string {
			time.Sleep(time.Minute)
			overviews := holdfastpb.NewOverviewClient(c.Client(far).ActiveConnection())
			overview, err := overviews.Get(within(t), &holdfastpb.OverviewRequest{})
			if err != nil {
				t.Fatal(err)
			}
			return fmt.Sprint(doctor.Summarize(overview, nil).Facts)
		}
		if got := facts(); !strings.Contains(got, "--leader-priority=-1 at "+far.Name) {
			t.Errorf("with a far leader: %s", got)
		}
		for restart := range 4 {
			leader := c.Leader()
			leader.Stop()
			c.Start(leader)
			time.Sleep(3 * time.Second)
			if c.Leader() == far {
				t.Fatalf("the far member leads after restart %d", restart)
			}
		}
		if got := facts(); strings.Contains(got, "Far leader") {
			t.Errorf("with a near leader: %s", got)
		}
	})
}
