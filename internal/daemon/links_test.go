package daemon_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cluster/health"
	"holdfast/internal/testkit/membertest"
)

var defaultTimeouts = []string{"--heartbeat-interval=100", "--election-timeout=1000"}

func healthOf(m *membertest.Member) health.State {
	state, _ := m.Node().Health()
	return state
}

// putWithin writes a value of some size once.
func putWithin(client *clientv3.Client, limit time.Duration, key string, size int) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	_, err := client.Put(ctx, key, strings.Repeat("x", size))
	return err
}

// TestWrongMTU loses the large packets of one member, for longer than the transport keeps such a connection. The others
// must write all the time, and that member must turn its clients away until the fault ends.
func TestWrongMTU(t *testing.T) {
	for _, leads := range []bool{true, false} {
		membertest.RunVirtual(t, fmt.Sprint("leads=", leads), func(t *testing.T) {
			c := membertest.StartCluster(t, 3, defaultTimeouts...)
			hit := c.Leader()
			if !leads {
				hit = c.Others(hit)[0]
			}
			time.Sleep(3 * time.Second)
			for _, other := range c.Others(hit) {
				c.Net.LoseLarge(hit.Host, other.Host, 1400)
				c.Net.LoseLarge(other.Host, hit.Host, 1400)
			}
			_ = putWithin(c.Client(hit), 50*time.Millisecond, "first", 3000) // gives a leader the longest log
			sound := c.Client(c.Others(hit)...)
			for i := range 30 {
				if err := putWithin(sound, 2500*time.Millisecond, "key", 3000); err != nil {
					t.Fatalf("put %d: %v", i, err)
				}
				time.Sleep(time.Second)
				if state := healthOf(hit); i > 0 && !(state.Fault.OfLinks() && state.TurnsAway) {
					t.Fatalf("after put %d the member has %+v", i, state)
				}
			}
			c.Net.HealAll()
			time.Sleep(3 * time.Second)
			if err := putWithin(c.Client(hit), time.Second, "key", 3000); err != nil {
				t.Errorf("after the fault: %v", err)
			}
		})
	}
}

// TestSlowLinkIsNoFault sends a follower an entry that takes four seconds to arrive.
func TestSlowLinkIsNoFault(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, defaultTimeouts...)
		leader := c.Leader()
		slow := c.Others(leader)[0]
		time.Sleep(3 * time.Second)
		c.Net.Throttle(leader.Host, slow.Host, 25_000)
		began := time.Now()
		if err := putWithin(c.Client(slow), 5*time.Second, "key", 100_000); err != nil || time.Since(began) < 4*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		if faults := slow.Logs.FilterMessageSnippet("this member is unhealthy").All(); len(faults) > 0 || c.Leader() != leader {
			t.Errorf("%s leads after %s; faults: %v", c.Leader().Name, leader.Name, faults)
		}
	})
}

// TestUnsteadyLinks interrupts the links of one member again and again, as TCP's backoff does, but too briefly for an
// election. That member must hand over, and its successor must stay.
func TestUnsteadyLinks(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, defaultTimeouts...)
		hit := c.Leader()
		term := hit.Node().Status().Term
		time.Sleep(12 * time.Second)
		for i := range 8 {
			c.Isolate(hit)
			time.Sleep(700 * time.Millisecond)
			c.Net.HealAll()
			time.Sleep(2 * time.Second)
			if s := hit.Node().Status(); s.Leading != (i == 0) || s.Term > term+1 {
				t.Fatalf("after %d interruptions since term %d: %+v", i+1, term, s)
			}
		}
	})
}

// TestRollingChangeOfTimeouts restarts one member after the other with a longer election timeout, and then with the first
// one again. No member may find a fault.
func TestRollingChangeOfTimeouts(t *testing.T) {
	membertest.Virtual(t, func(t *testing.T) {
		c := membertest.StartCluster(t, 3, defaultTimeouts...)
		for _, timeout := range []time.Duration{10 * time.Second, time.Second} {
			for _, changed := range c.Members {
				changed.Stop()
				changed.Config.ElectionTimeout, changed.Config.HeartbeatInterval = timeout, timeout/20
				c.Start(changed)
				time.Sleep(5 * time.Second)
				for _, m := range c.Members {
					if faults := m.Logs.FilterMessageSnippet("this member is unhealthy").All(); len(faults) > 0 {
						t.Fatalf("after %s got %v, %s has logged %v", changed.Name, timeout, m.Name, faults)
					}
				}
			}
		}
	})
}
