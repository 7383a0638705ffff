package activity

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/state/command"
)

// Reads is a sample of the keys that clients have read. While there are few reads, it has all of
// them. Each of those that it keeps stands for a number of reads, its weight.
type Reads struct {
	// mask has the lowest bits set. A read is kept if none of these bits is set in a random number.
	mask atomic.Uint32
	mu   struct {
		sync.Mutex
		ring   []Read // the newest is before next
		next   int
		second int // reads that were kept since the last Tick
	}
}

// Read is a read that stands for Weight reads.
type Read struct {
	At       time.Time
	Weight   int64
	Interval command.Interval
}

const (
	maxSamples          = 8192
	maxSamplesPerSecond = 24  // that are kept in a second
	minSamplesPerSecond = 6   // if fewer are kept in a second, more will be
	maxReadKey          = 256 // of both ends of an interval together; others are not kept
)

// Observe is called for each read, and keeps one in mask+1 at random, with that number as its weight. It halves this rate
// whenever maxSamplesPerSecond reads were kept within a second.
func (r *Reads) Observe(i command.Interval) {
	mask := r.mask.Load()
	if mask != 0 && rand.Uint32()&mask != 0 || len(i.Start)+len(i.End) > maxReadKey {
		return
	}
	i.Start, i.End = bytes.Clone(i.Start), bytes.Clone(i.End)
	r.mu.Lock()
	defer r.mu.Unlock()
	read := Read{time.Now(), int64(mask) + 1, i}
	if len(r.mu.ring) < maxSamples {
		r.mu.ring = append(r.mu.ring, read)
	} else {
		r.mu.ring[r.mu.next] = read
	}
	r.mu.next = (r.mu.next + 1) % maxSamples
	if r.mu.second++; r.mu.second >= maxSamplesPerSecond {
		r.mu.second = 0
		r.mask.Store(mask<<1 | 1)
	}
}

// Tick raises the sampling rate if few reads were kept. Call it once a second.
func (r *Reads) Tick() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.second < minSamplesPerSecond {
		r.mask.Store(r.mask.Load() >> 1)
	}
	r.mu.second = 0
}

// Since returns the sampled reads from a moment on. from is where they really begin: later than moment if the ring has
// overwritten older ones.
func (r *Reads) Since(moment time.Time) (reads []Read, from time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	from = moment
	if len(r.mu.ring) == maxSamples {
		if oldest := r.mu.ring[r.mu.next].At; oldest.After(from) {
			from = oldest
		}
	}
	return slices.DeleteFunc(slices.Clone(r.mu.ring), func(read Read) bool { return read.At.Before(from) }), from
}
