// Package leadertask runs the background tasks that propose commands. The leader ends expired leases, logs the cluster
// time, compacts automatically, compares the members' keys and promotes learners. Every member raises and clears the
// alarms about itself and logs the use of tokens. The members of a new cluster give it its first machine version. Tasks
// are ordinary commands: the machine decides about them.
//
// Invariants:
//
//	K1  Only a leader that has applied an entry of its own term does the leader's tasks. Before that it does
//	    not know the cluster time.
//	K2  While any lease lives, an entry is logged at least every 500 ms. So a change of the leader or a restart
//	    extends leases by less than that.
//	K3  Expiry is proposed in bounded batches, one after another. Each should take at most two milliseconds to
//	    apply, and is followed by a pause of the same length. So a put waits for one batch at most. A lease with
//	    very many keys takes longer, because all of them go in one revision. All members read them ahead.
//	K4  All members compare their digests within a second after the last entry, even if no other entry follows.
//
// Use: call Run until the node stops. It starts no goroutine.
package leadertask

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
)

// Node is a member as Runner needs it. Its methods may be called at any time.
type Node interface {
	// ClusterTime returns the cluster time in nanoseconds. leading reports that this member leads and knows the time.
	ClusterTime() (elapsed uint64, leading bool)
	// LogTime asks for an entry with the time if the last entry is older than 250 ms.
	LogTime()
	// Leases returns the table of leases.
	Leases() *lease.Table
	// Following returns the state of a migration, in which this cluster copies another one and refuses writes.
	Following() *machine.Following
	// ApplyTime returns how long the member's applier has been busy since the start.
	ApplyTime() time.Duration
	// Warm reads the latest versions of keys into the row cache.
	Warm(keys [][]byte)
	// Propose puts a command into the log and returns the machine's reply.
	Propose(ctx context.Context, c command.Command) (machine.Reply, error)
}

// Integrity is the guard of the member's state, as Runner needs it.
type Integrity interface {
	// MarkDue reports whether the leader should log the time so that the members compare their digests there.
	MarkDue() bool
}

// Config is what New needs.
type Config struct {
	Node      Node
	Integrity Integrity
	Logger    *zap.Logger // nil logs nothing
	Clock     node.Clock  // nil means the system's clock
}

// interval is the longest time between two turns. It is half of what leadertask.K2 promises.
const interval = 250 * time.Millisecond

// minInterval is the shortest time between two turns, so that leases that expire one after another share a batch.
const minInterval = 5 * time.Millisecond

// Runner does the tasks of a leader. Call Run once.
type Runner struct {
	node  Node
	state Integrity
	log   *zap.Logger
	clock node.Clock
	batch int // size of the next batch of expired leases
}

// New returns a Runner.
func New(c Config) *Runner {
	c.Logger = cmp.Or(c.Logger, zap.NewNop())
	return &Runner{node: c.Node, state: c.Integrity, log: c.Logger, clock: clockOr(c.Clock), batch: firstBatch}
}

// clockOr returns c, or the system's clock if c is nil.
func clockOr(c node.Clock) node.Clock {
	if c == nil {
		return node.SystemClock()
	}
	return c
}

// Run does the tasks until ctx ends. If a task panics, Run returns that as an error, and the member must stop.
func (c *Runner) Run(ctx context.Context) (err error) {
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("stopping: a leader task panicked", zap.Any("panic", p), zap.ByteString("stack", debug.Stack()))
			err = fmt.Errorf("a leader task panicked: %v", p)
		}
	}()
	timer := c.clock.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C():
		}
		timer.Reset(c.runDue(ctx))
	}
}

// runDue does the tasks that are due and returns when to call it again. A leader ends expired leases, and logs the
// cluster time while there are leases or digests to compare. Another member only loads the keys of leases that end soon
// into its cache.
func (c *Runner) runDue(ctx context.Context) time.Duration {
	now, leading := c.node.ClusterTime()
	if !leading {
		if c.node.Following().Refuses() != nil {
			return interval
		}
		soon := c.node.Leases().DueBy(now+aheadTime, aheadLeases+1)
		for len(soon) > 0 && !leading { // the tasks of a leader do not wait for this
			soon = soon[c.readAhead(ctx, soon):]
			_, leading = c.node.ClusterTime()
		}
		return interval
	}
	if c.state.MarkDue() {
		c.node.LogTime()
	}
	if c.node.Following().Refuses() != nil {
		return interval // leases do not expire here during a migration
	}
	if !c.expire(ctx, now) {
		return interval
	}
	leases := c.node.Leases()
	next, any := leases.Next()
	if !any {
		return interval
	}
	c.node.LogTime()
	next += lease.Grace
	now, _ = c.node.ClusterTime()
	if next <= now {
		return minInterval
	}
	return max(time.Duration(min(next-now, uint64(interval))), minInterval)
}
