package hardware

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Counters are the requests that have reached a device. A sync takes one flush, or two if it commits the journal.
type Counters struct {
	Reads, ReadBytes     int64
	Writes, WrittenBytes int64
	ZeroBytes            int64 // the part of WrittenBytes that is in blocks of only zeros
	Flushes              int64
}

// Sub returns by how much the counters have grown since before.
func (c Counters) Sub(before Counters) Counters {
	return Counters{
		Reads:        c.Reads - before.Reads,
		ReadBytes:    c.ReadBytes - before.ReadBytes,
		Writes:       c.Writes - before.Writes,
		WrittenBytes: c.WrittenBytes - before.WrittenBytes,
		ZeroBytes:    c.ZeroBytes - before.ZeroBytes,
		Flushes:      c.Flushes - before.Flushes,
	}
}

// A queue serves a device's reads, writes and flushes in their order of arrival. The method for each of them returns
// when the request ends.
type queue struct {
	mu       sync.Mutex
	model    DiskModel
	counters Counters
	free     time.Time // when all requests so far are served
	head     int64     // where the last one ended
	stallEnd time.Time
	flushes  evenSource
}

// evenSource steps through [0, 1) by the golden ratio, so each short stretch has its share of high and low numbers. A
// slow device flushes only some dozen times in a run. With random numbers, luck would decide which server is faster.
type evenSource uint64

// Uint64 implements rand.Source. Float64 uses the low 53 bits.
func (s *evenSource) Uint64() uint64 {
	*s += 0x9e3779b97f4a7c15
	return uint64(*s) >> 11
}

// A change is what a Disk sends to the process of its device. The answer is the Counters.
type change struct {
	Model *DiskModel
	Stall *time.Duration
}

func (q *queue) apply(now time.Time, c change) Counters {
	q.mu.Lock()
	defer q.mu.Unlock()
	if c.Model != nil {
		q.model = *c.Model
	}
	if c.Stall != nil {
		q.stallEnd = now.Add(*c.Stall)
	}
	return q.counters
}

func (q *queue) stalled(now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return now.Before(q.stallEnd)
}

func (q *queue) read(now time.Time, offset, size int64) time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.counters.Reads++
	q.counters.ReadBytes += size
	return q.transfer(now, q.model.Read, offset, size)
}

func (q *queue) write(now time.Time, offset, size int64) time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.counters.Writes++
	q.counters.WrittenBytes += size
	return q.transfer(now, q.model.Write, offset, size)
}

// zeroBlock is a block of the file system without data.
var zeroBlock [4096]byte

// countZeros counts the blocks of a write that have only zeros.
func (q *queue) countZeros(data []byte) {
	var zeros int64
	for block := range slices.Chunk(data, len(zeroBlock)) {
		if bytes.Equal(block, zeroBlock[:]) {
			zeros += int64(len(block))
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.counters.ZeroBytes += zeros
}

func (q *queue) flush(now time.Time) time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.counters.Flushes++
	if q.model.Flush == (Latency{}) {
		return now // without a cache, a flush does not wait for other requests
	}
	return q.occupy(now, q.model.Flush.Draw(rand.New(&q.flushes)))
}

func (q *queue) transfer(now time.Time, limits Limits, offset, size int64) time.Time {
	cost := max(timeFor(1, limits.IOPS), timeFor(size, limits.BytesPerSecond))
	if offset != q.head {
		cost += q.model.Seek.Draw(nil)
	}
	q.head = offset + size
	return q.occupy(now, cost).Add(limits.Latency.Draw(nil))
}

func (q *queue) occupy(now time.Time, cost time.Duration) time.Time {
	q.free = later(q.free, now.Add(-q.model.Credit)).Add(cost)
	return later(q.free, now)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
