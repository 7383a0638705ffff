package admission

import "time"

const (
	// backlog is how long writes may queue in the log, beyond the time that links and disks need. A write that is
	// admitted at once waits about so long behind a flood.
	backlog = 35 * time.Millisecond
	// leastWindow is the work that a member may have unfinished however slow the cluster is: a value of 1 MB, or 800
	// small puts. It is the same for all members, so flooded members get equal shares.
	leastWindow work = 5 * time.Millisecond
)

// windowFor returns how much work may be unfinished. A write has just taken latency, and the work done was finished
// meanwhile. Without any backlog a commit takes base.
//
// The window follows this member's own throughput. So the windows of all members add up to one backlog, and slow
// machines get no longer backlog than fast ones. A backlog raises the latency but not the throughput, so it does not
// raise the window.
func windowFor(done work, latency, base time.Duration) work {
	throughput := float64(done) / float64(max(latency, 1))
	// This much keeps links and disks busy, however slow they are.
	inTransit := throughput * float64(base)
	// A throughput above 1 means that the writes were cheaper than expected. The next ones may not be.
	queued := min(throughput, 1) * float64(backlog)
	// Over a slow link, the window doubles with each round trip until a backlog forms.
	return leastWindow + work(inTransit+max(queued, inTransit))
}

// baseLatency estimates how long a commit takes without a backlog, from the least latency of each period. The zero
// value is ready.
type baseLatency struct {
	estimate  time.Duration // 0 without a sample
	began     time.Duration // the current period
	least     time.Duration // in that period
	congested bool          // a write has waited for its turn in that period
	load      periodLoad    // in that period
	raisedTo  time.Duration // what the estimate was raised to during this congestion, or 0
}

const basePeriod = time.Second

// observe adds the latency of a write, and returns the estimate.
func (b *baseLatency) observe(latency, now time.Duration) time.Duration {
	latency = max(latency, 1)
	if b.estimate == 0 {
		*b = baseLatency{estimate: latency, began: now, least: latency}
	}
	if now-b.began >= basePeriod {
		b.endPeriod()
		b.began, b.least, b.congested, b.load = now, latency, false, periodLoad{}
	}
	b.least, b.estimate = min(b.least, latency), min(b.estimate, latency)
	return b.estimate
}

// endPeriod decides whether the least latency of the period replaces a lower estimate.
func (b *baseLatency) endPeriod() {
	if !b.congested {
		b.estimate, b.raisedTo = b.least, 0
		return
	}
	// Under a flood, every sample includes the backlog. If such samples replaced the estimate, the window and the
	// backlog would raise each other without end. But windows cannot explain twice the latency that they aim at. Then a
	// link or a disk has become slower, and the window has shrunk although it should grow.
	slower := b.least > 2*(b.estimate+max(backlog, b.estimate))
	// The cause may also be the window of another member. So that members cannot outbid each other, the estimate of
	// a member that is crowded out rises only once, unless it has fallen again.
	mayRise := b.raisedTo == 0 || b.estimate < b.raisedTo/2 || !b.load.crowdedOut()
	if slower && mayRise {
		b.estimate, b.raisedTo = b.least, b.least
	}
}
