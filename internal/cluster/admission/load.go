package admission

import "time"

// Load is what the writes of all members have caused at this member. It tells a slow link or disk from a backlog, which
// the latency alone cannot.
type Load struct {
	Bytes int64         // of committed entries
	Busy  time.Duration // of the applier
}

func (l Load) since(earlier Load) Load {
	return Load{Bytes: l.Bytes - earlier.Bytes, Busy: l.Busy - earlier.Busy}
}

// fewBytes under way are no backlog for a link or a disk.
const fewBytes = 128 << 10

// light reports whether the load during a write was too small to be the cause of its latency.
func (l Load) light(latency time.Duration) bool { return l.Bytes < fewBytes && l.Busy < latency/4 }

// Observe takes the load since the member's start. The owner calls it before Applied, and a few times in a second.
func (q *Queue[T]) Observe(total Load) {
	q.base.load.bytes += total.Bytes - q.observed.Bytes
	q.observed = total
}

// periodLoad is the load in one period of a baseLatency.
type periodLoad struct {
	bytes    int64 // of all committed entries
	ownBytes int64 // of this member's writes
}

// crowdedOut reports whether other members have written much more than this one.
func (l periodLoad) crowdedOut() bool { return l.ownBytes < l.bytes/4 }
