package activity

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"holdfast/internal/state/command"
)

// Reads keeps the reads of the last minutes that are in the record's sample of calls, with their exact keys.
type Reads struct {
	mu   sync.Mutex
	list []Read // the oldest first
}

// Read is a read that stands for Weight reads.
type Read struct {
	At       time.Time
	Weight   float64
	Interval command.Interval
}

const (
	maxReads   = 8192
	maxReadKey = 256 // of both ends of an interval together; others are not kept
	readsLast  = 6 * time.Minute
)

// Add keeps a read with its weight.
func (r *Reads) Add(i command.Interval, weight float64) {
	if len(i.Start)+len(i.End) > maxReadKey {
		return
	}
	i.Start, i.End = bytes.Clone(i.Start), bytes.Clone(i.End)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.list) == maxReads {
		r.makeRoom()
	}
	r.list = append(r.list, Read{time.Now(), weight, i})
}

// makeRoom drops the old reads, and joins light neighbours until at most half of the room is used. Each of two reads
// stays with a chance in proportion to its weight, so no key's expected total changes.
func (r *Reads) makeRoom() {
	oldest := time.Now().Add(-readsLast)
	r.list = slices.DeleteFunc(r.list, func(read Read) bool { return read.At.Before(oldest) })
	if len(r.list) <= maxReads/2 {
		return
	}
	total := 0.0
	for _, read := range r.list {
		total += read.Weight
	}
	kept := r.list[:1]
	for _, read := range r.list[1:] {
		last := &kept[len(kept)-1]
		if last.Weight >= total/(maxReads/2) {
			kept = append(kept, read)
		} else if last.Weight += read.Weight; rand.Float64()*last.Weight < read.Weight {
			last.At, last.Interval = read.At, read.Interval
		}
	}
	r.list = kept
}

// Since returns the reads from a moment on.
func (r *Reads) Since(moment time.Time) []Read {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.list), func(read Read) bool { return read.At.Before(moment) })
}
