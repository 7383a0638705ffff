package admission

import "time"

// backlog is the work that may queue in the log, beyond the work that keeps links and disks busy. It is about 4 MiB,
// or 3,000 small puts. A write that is admitted at once waits about so long behind a flood.
const backlog work = 20 * time.Millisecond

// windowFor returns how much work may be unfinished. A write has just taken latency, and the work done was finished
// meanwhile. Without any backlog a commit takes base.
//
// The product of throughput and base latency keeps links and disks busy, however slow they are. It counts twice, so
// that the window doubles with each round trip until a backlog forms. A backlog raises the latency but not the
// throughput, so it does not raise the window.
func windowFor(done work, latency, base time.Duration) work {
	if latency <= 0 {
		return backlog
	}
	return backlog + work(2*float64(done)*float64(base)/float64(latency))
}

// baseLatency estimates how long a commit takes without a backlog. It is the least latency of the current period and
// the one before. The zero value is ready.
type baseLatency struct {
	current, previous time.Duration // 0 without a sample
	began             time.Duration // the current period
	congested         bool          // a write has waited for its turn since then
}

const basePeriod = 2 * time.Second

// observe adds the latency of a write, and returns the estimate.
func (b *baseLatency) observe(latency, now time.Duration) time.Duration {
	if now-b.began >= basePeriod {
		// Under a flood, every sample includes the backlog. If such samples replaced the older ones, the window and
		// the backlog would raise each other without end. So a congested period is extended.
		if !b.congested {
			b.previous, b.current = b.current, 0
		}
		b.began, b.congested = now, false
	}
	if b.current == 0 || latency < b.current {
		b.current = max(latency, 1)
	}
	if b.previous == 0 {
		return b.current
	}
	return min(b.current, b.previous)
}
