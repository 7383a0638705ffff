package activity

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// Durations is a histogram of call durations with four buckets for each power of two.
type Durations struct {
	counts [durationBuckets]atomic.Uint64
}

// durationBuckets covers all durations above four microseconds, with one bucket for those below.
const durationBuckets = 4 * 33

// Observe counts a call.
func (d *Durations) Observe(took time.Duration) { d.counts[bucketOf(took)].Add(1) }

// bucketOf returns the bucket of a duration. The two bits below the highest one select the quarter.
func bucketOf(took time.Duration) int {
	us := uint64(max(took.Microseconds(), 0))
	if us < 4 {
		return 0
	}
	n := bits.Len64(us)
	return min(4*(n-3)+int(us>>(n-3)&3)+1, durationBuckets-1)
}

// upperBound returns the longest duration of a bucket. Bucket 0 ends at 4 µs; after it, each doubling is split into four equal
// buckets.
func upperBound(step int) time.Duration {
	power, quarter := (step-1)/4, uint64((step-1)%4)
	if step == 0 {
		return 4 * time.Microsecond
	}
	return time.Duration((5+quarter)<<power) * time.Microsecond
}

// Histogram is a copy of the counts of a Durations.
type Histogram [durationBuckets]uint64

// Snapshot returns what d has counted so far.
func (d *Durations) Snapshot() (c Histogram) {
	for i := range c {
		c[i] = d.counts[i].Load()
	}
	return c
}

// Quantile returns a quantile (part, from 0 to 1) of the durations counted since the earlier snapshot before, or 0 if there are
// none. It is the upper bound of a bucket, and so up to a quarter too high.
func (c *Histogram) Quantile(before *Histogram, part float64) time.Duration {
	all := uint64(0)
	for i := range c {
		all += c[i] - before[i]
	}
	if all == 0 {
		return 0
	}
	wanted := max(uint64(part*float64(all)+0.5), 1)
	for i := range c {
		if n := c[i] - before[i]; n >= wanted {
			return upperBound(i)
		} else {
			wanted -= n
		}
	}
	return upperBound(durationBuckets - 1)
}
