package robustness

import (
	"context"
	"errors"
	"syscall"
	"time"

	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/seed"
)

// A fault is one of package launch, with what happens until it is healed.
type fault struct {
	name, cause string
	meanwhile   func(*cluster)
}

var faults = []fault{
	{"kill-leader", "leader-killed", stayDown},
	{"kill-follower", "follower-killed", stayDown},
	{"kill-all", "all-killed", stayDown},
	{"stop-leader", "leader-stopped", stayDown},
	{"snapshot", "follower-killed", fallBehind},
	{"pause-leader", "paused", last},
	{"pause-follower", "follower-paused", last},
	{"cut-leader", "leader-cut", last},
	{"cut-follower", "follower-cut", last},
	{"cut-one-link", "one-link", last},
	{"leader-cannot-send", "leader-no-send", last},
	{"leader-cannot-receive", "leader-no-receive", last},
	{"leader-loses-packets", "loss", last},
	{"leader-vanishes", "vanished", last},
	{"leader-syncs-hang", "leader-syncs", last},
	{"follower-syncs-hang", "follower-syncs", last},
	{"leader-syncs-slowly", "leader-slow-disk", last},
	{"leader-sync-fails", "failed-sync", stayDown},
}

// suffer harms the cluster, and returns when that is over and all members run.
func (c *cluster) suffer(f launch.Fault, meanwhile func(*cluster)) {
	seed.Rand(c.t).Shuffle(len(c.Members), func(i, j int) { c.Members[i], c.Members[j] = c.Members[j], c.Members[i] })
	check(c.t, c.LeaderFirst(c.t.Context()))
	outage, err := f.Begin(c.t.Context(), c.Cluster)
	check(c.t, err)
	c.await("an effect of the fault", func(context.Context) error {
		felt, err := outage.Felt()
		if err == nil && !felt {
			return errors.New("it has met no packet and no sync")
		}
		return err
	})
	meanwhile(c)
	check(c.t, outage.Heal())
}

// last lets a fault last for a random time. Most faults last long enough for the members to react.
func last(c *cluster) { time.Sleep(200*time.Millisecond + seed.Duration(c.t, 6*time.Second)) }

func stayDown(c *cluster) { time.Sleep(seed.Duration(c.t, 2*time.Second)) }

// fallBehind keeps a follower down until the others have truncated their logs, so that it needs a snapshot.
// A member truncates only what its store has flushed, and a graceful stop flushes the store.
func fallBehind(c *cluster) {
	others := []*launch.Member{c.Members[0], c.Members[2]}
	c.awaitWrites(50, others...)
	c.end(syscall.SIGTERM, others...)
	stayDown(c)
	for _, m := range others {
		check(c.t, m.Start())
	}
	c.awaitWrites(50, others...)
	last(c)
}
