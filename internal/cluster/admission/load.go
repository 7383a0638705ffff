package admission

import "time"

// Load is what the writes of all members have caused at this member. It tells a slow link or disk from a backlog, which
// the latency alone cannot.
type Load struct {
	Bytes int64         // of committed entries
	Busy  time.Duration // of the applier
}

// Observe takes the load since the member's start. The owner calls it a few times in a second.
func (q *Queue[T]) Observe(total Load) {
	q.base.load.Bytes += total.Bytes - q.observed.Bytes
	q.base.load.Busy += total.Busy - q.observed.Busy
	q.observed = total
}

// periodLoad is the load in one period of a baseLatency.
type periodLoad struct {
	Load
	ownBytes int64 // of this member's writes
}

// fewBytes under way are no backlog for a link or a disk.
const fewBytes = 128 << 10

// light reports whether the load was too small to be the cause of a latency.
func (l periodLoad) light(period, latency time.Duration) bool {
	underWay := float64(l.Bytes) * float64(latency) / float64(period)
	return underWay < fewBytes && l.Busy < period/4
}

// crowdedOut reports whether other members have written much more than this one.
func (l periodLoad) crowdedOut() bool { return l.ownBytes < l.Bytes/4 }
