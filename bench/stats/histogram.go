package stats

import (
	"math/bits"
	"sync"
	"time"
)

// A Histogram counts durations in buckets with a relative width of at most 1.6 %, so its memory
// does not depend on the number of durations. It is safe for concurrent use.
type Histogram struct {
	mu struct {
		sync.Mutex
		counts  [histogramBuckets]int64
		total   int64
		longest time.Duration
	}
}

const (
	// Each power of two is divided into 2^bucketBits buckets, and so are the first 64 units.
	bucketBits = 6
	// histogramUnit is the resolution.
	histogramUnit = time.Microsecond
	// The last bucket ends at 2^36 µs, which is 19 hours.
	histogramBuckets = (36 - bucketBits + 1) << bucketBits
)

// bucketOf returns the bucket of a duration.
func bucketOf(d time.Duration) int {
	n := uint64(max(d, 0) / histogramUnit)
	power := max(bits.Len64(n)-bucketBits-1, 0)
	return min(power<<bucketBits+int(n>>power), histogramBuckets-1)
}

// bucketEnd returns the longest duration of a bucket.
func bucketEnd(bucket int) time.Duration {
	power := max(bucket>>bucketBits-1, 0)
	first := bucket - power<<bucketBits
	return time.Duration((first+1)<<power)*histogramUnit - 1
}

// Add counts a duration.
func (h *Histogram) Add(d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.counts[bucketOf(d)]++
	h.mu.total++
	h.mu.longest = max(h.mu.longest, d)
}

// Merge adds the counts of another histogram.
func (h *Histogram) Merge(other *Histogram) {
	other.mu.Lock()
	defer other.mu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, n := range other.mu.counts {
		h.mu.counts[i] += n
	}
	h.mu.total += other.mu.total
	h.mu.longest = max(h.mu.longest, other.mu.longest)
}

// Count returns the number of durations.
func (h *Histogram) Count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return int(h.mu.total)
}

// Percentile returns a duration that the given share (0 to 1) of all durations does not exceed. It
// returns 0 if there are none. For 1, it returns exactly the longest duration.
func (h *Histogram) Percentile(share float64) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	rank := max(int64(share*float64(h.mu.total)+0.999999), 1)
	for i, n := range h.mu.counts {
		if rank -= n; rank <= 0 && share < 1 {
			return min(bucketEnd(i), h.mu.longest)
		}
	}
	return h.mu.longest
}
