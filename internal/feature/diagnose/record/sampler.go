package record

import (
	"bytes"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/machine"
)

// Sampler keeps a sample of the calls of one period. A call whose cost reaches a threshold is always kept. A cheaper
// one is kept with the probability cost/threshold, and then counts for the others too. So one huge call is never missed
// among a million small ones, and the totals are unbiased. The threshold follows the load.
type Sampler struct {
	shift atomic.Int64 // the threshold is 1<<shift
	mu    struct {
		sync.Mutex
		rows []*holdfastpb.ClientLoad
		kept int // since the last Tick or the last raise of the threshold
		exactCounts
	}
}

// exactCounts are the figures of a period that are not sampled.
type exactCounts struct {
	deletions deletions
	failures  failures
}

const (
	samplesPerSecond = 128
	maxSamples       = 1 << 14 // of a period; only reached if periods do not end
	maxKeyBytes      = 128     // a longer key counts as a prefix of this length
)

// Cost weighs a call: a KiB, a millisecond and a deleted key count as much as the call itself.
func Cost(bytes int64, took time.Duration, deleted int64) int64 {
	return 1 + bytes>>10 + took.Milliseconds() + deleted
}

// Weight returns for how many calls a call of this cost counts, or 0 if the caller need not pass it to Add.
func (s *Sampler) Weight(cost int64) float32 { return Weight(cost, 1<<s.shift.Load()) }

// Weight is Sampler.Weight for a given threshold.
func Weight(cost, threshold int64) float32 {
	switch {
	case cost >= threshold:
		return 1
	case rand.Int64N(threshold) < cost:
		return float32(threshold) / float32(cost)
	}
	return 0
}

// Add keeps a call with its weight. It takes ownership of row, but not of its key.
func (s *Sampler) Add(row *holdfastpb.ClientLoad, weight float32) {
	Prepare(row, weight)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.rows) < maxSamples {
		s.mu.rows = append(s.mu.rows, row)
	}
	if s.mu.kept++; s.mu.kept >= samplesPerSecond {
		s.mu.kept = 0
		s.shift.Store(min(s.shift.Load()+1, 40))
	}
}

// Prepare multiplies the measures of a row by weight, and replaces its texts and key by copies of a limited size.
func Prepare(row *holdfastpb.ClientLoad, weight float32) {
	for _, m := range measures {
		*m.of(row) *= weight
	}
	row.User, row.Address = cleanText(row.User, maxNameBytes), cleanText(row.Address, maxNameBytes)
	row.Below = row.Below || len(row.Key) > maxKeyBytes
	row.Key = bytes.Clone(row.Key[:min(len(row.Key), maxKeyBytes)])
}

// Tick lowers the threshold. Call it once a second. Under a steady load, Add raises it again.
func (s *Sampler) Tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.kept = 0
	s.shift.Store(max(s.shift.Load()-2, 0))
}

// leaseExpiry is the method of the rows that count expired leases.
const leaseExpiry = "LeaseExpiry"

// AddExpiries counts the leases that have expired in a batch of entries. Only the leader calls it, so that the
// cluster counts each lease once.
func (s *Sampler) AddExpiries(p *machine.Pending) {
	leases := int64(p.LeaseCounts().Expired)
	weight := s.Weight(leases << 10) // rare and important, so they are nearly always counted exactly
	if weight == 0 {
		return
	}
	keys := p.ExpiredKeys()
	if len(keys) == 0 {
		keys = [][]byte{nil}
	}
	for _, key := range keys {
		// The key is only an example, so it stands for its neighbours.
		row := &holdfastpb.ClientLoad{Method: leaseExpiry, Key: wholeSegments(key), Calls: float32(leases)}
		row.Below = len(row.Key) < len(key)
		s.Add(row, weight/float32(len(keys)))
	}
}

// moveTo ends the period, adds its calls to p, and returns its exact counts.
func (s *Sampler) moveTo(p *holdfastpb.Period) exactCounts {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.Clients = append(p.Clients, s.mu.rows...)
	counts := s.mu.exactCounts
	s.mu.rows, s.mu.exactCounts = nil, exactCounts{}
	return counts
}
