package node

import (
	"sync"
	"time"

	"go.uber.org/zap"
)

// leaderClock is the cluster time of one leader in one term. It follows the node's clock, but only up to a limit, which
// the loop keeps an election timeout ahead while the log works. So it stands still while nothing can commit. No renewal
// can succeed then, and no lease should pay for that.
//
// It never runs backwards, and never faster than the node's clock. A pause only lengthens leases and tokens.
type leaderClock struct {
	mu      sync.Mutex
	elapsed uint64        // the cluster time at the moment at
	at      time.Duration // in the node's time, as is limit
	limit   time.Duration
}

// advance moves the clock to now. Callers read the node's clock before they get the lock, so now may be in the past.
func (c *leaderClock) advance(now time.Duration) {
	c.elapsed += uint64(max(min(now, c.limit)-c.at, 0))
	c.at = max(c.at, now)
}

// read returns the cluster time, and whether it stands still.
func (c *leaderClock) read(now time.Duration) (elapsed uint64, paused bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance(now)
	return c.elapsed, now > c.limit
}

// runFor lets the clock run for d from now on. It returns for how long the clock has stood still.
func (c *leaderClock) runFor(now, d time.Duration) (paused time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advance(now) // with the old limit, so that a pause is not made up for
	paused = max(now-c.limit, 0)
	c.limit = now + d
	return paused
}

// keepClockRunning lets a leader's cluster time go on, unless entries wait and none has committed since the last tick.
func (l *loopState) keepClockRunning(now time.Duration) {
	stuck := l.state.Appended > l.state.Commit && l.state.Commit == l.tickedCommit
	l.tickedCommit = l.state.Commit
	lead := l.shared.leading.Load()
	if stuck || lead == nil || !lead.ready {
		return
	}
	if paused := lead.clock.runFor(now, l.settings.ElectionTimeout); paused >= time.Second {
		l.logger.Info("the countdown of leases and tokens was paused, because nothing could be committed",
			zap.Duration("paused", paused))
	}
}

// TimePaused reports whether this member leads, and the cluster time stands still because nothing commits.
func (n *Node) TimePaused() bool {
	lead := n.leading.Load()
	if lead == nil || !lead.ready {
		return false
	}
	_, paused := lead.clock.read(n.now())
	return paused
}
