package membertest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/hardware"
)

// Each fault of the harness keeps the leader from acknowledging a write, and the cluster has all
// acknowledged writes when it ends.
func TestFaults(t *testing.T) {
	for name, fault := range map[string]func(c *Cluster, leader *Member){
		"isolate":   func(c *Cluster, leader *Member) { c.Isolate(leader) },
		"kill":      func(_ *Cluster, leader *Member) { leader.Kill() },
		"power cut": func(_ *Cluster, leader *Member) { leader.PowerCut() },
		"stop":      func(_ *Cluster, leader *Member) { leader.Stop() },
		"cut one direction": func(c *Cluster, leader *Member) {
			for _, m := range c.Others(leader) {
				c.Net.Cut(m.Host, leader.Host)
			}
		},
		"refuse": func(c *Cluster, leader *Member) {
			for _, m := range c.Others(leader) {
				c.Net.Refuse(m.Host, leader.Host)
				c.Net.Refuse(leader.Host, m.Host)
			}
		},
		"stall": func(c *Cluster, _ *Member) {
			for _, m := range c.Members {
				m.StallDisk()
			}
		},
		"slow disks": func(c *Cluster, _ *Member) {
			for _, m := range c.Members {
				m.SlowDisk(time.Minute / 2)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			Virtual(t, func(t *testing.T) {
				c := StartCluster(t, 3)
				leader := c.Leader()
				client := c.Client(leader)
				for i := range 20 {
					c.Put(client, "before", fmt.Sprint(i))
				}
				watch := client.Watch(t.Context(), "after", clientv3.WithRev(1))
				fault(c, leader)
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				if _, err := client.Put(ctx, "during", "x"); err == nil {
					t.Error("a write succeeds")
				}
				c.Net.HealAll()
				for _, m := range c.Members {
					if m.ResumeDisk(); m.Member == nil {
						c.Start(m)
					}
				}
				c.Put(client, "after", "x")
				c.MustRead(client, "before", "19")
				if r := <-watch; len(r.Events) == 0 {
					t.Errorf("the watch ends with %v", r.Err())
				}
			})
		})
	}
}

// On uneven disks or links no write fails, and the times of the writes show the hardware.
func TestUnevenHardware(t *testing.T) {
	latency := hardware.Latency{Min: 10 * time.Millisecond, Max: 100 * time.Millisecond}
	for name, begin := range map[string]func(c *Cluster){
		"links": func(c *Cluster) { c.UnevenLinks(latency) },
		"disks": func(c *Cluster) {
			for _, m := range c.Members {
				m.UnevenDisk(latency)
			}
		},
	} {
		RunVirtual(t, name, func(t *testing.T) {
			c := StartCluster(t, 3)
			client := c.Client(c.Leader())
			c.Put(client, "key", "connected")
			begin(c)
			var took []time.Duration
			for range 40 {
				began := time.Now()
				if _, err := client.Put(t.Context(), "key", "value"); err != nil {
					t.Fatal(err)
				}
				took = append(took, time.Since(began))
			}
			if least := slices.Min(took); least < latency.Min || slices.Max(took)-least < 2*latency.Min {
				t.Errorf("the writes took %v", took)
			}
		})
	}
}
