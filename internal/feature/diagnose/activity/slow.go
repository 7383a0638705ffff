package activity

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Slow keeps the slowest calls of each of the record's last periods.
type Slow struct {
	// floor is how long a call must take to be among the slowest of the current period.
	floor atomic.Int64
	mu    struct {
		sync.Mutex
		periods [slowPeriods][]Call // the current one first; each with its slowest call first
	}
}

// Call is one call of a client.
type Call struct {
	Began   time.Time
	Took    time.Duration
	Method  string
	Client  string // its address
	User    string
	Request string // without values
}

const (
	slowPeriods = 30 // five minutes
	slowCalls   = 20 // that are kept of a period
)

// Qualifies reports whether a call that took this long should be passed to Observe.
func (s *Slow) Qualifies(took time.Duration) bool { return int64(took) > s.floor.Load() }

// Observe keeps a call, if it is among the slowest.
func (s *Slow) Observe(c Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := &s.mu.periods[0]
	*now = slowestCalls(append(*now, c))
	if len(*now) == slowCalls {
		s.floor.Store(int64((*now)[slowCalls-1].Took))
	}
}

func slowestCalls(calls []Call) []Call {
	slices.SortStableFunc(calls, func(a, b Call) int { return cmp.Compare(b.Took, a.Took) })
	return calls[:min(len(calls), slowCalls)]
}

// EndPeriod drops the oldest period, and returns the slowest call of the one that ends.
func (s *Slow) EndPeriod() (slowest Call, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ended := s.mu.periods[0]
	copy(s.mu.periods[1:], s.mu.periods[:])
	s.mu.periods[0] = nil
	s.floor.Store(0)
	if len(ended) == 0 {
		return Call{}, false
	}
	return ended[0], true
}

// Calls returns the slowest calls of the last minutes, the slowest first.
func (s *Slow) Calls() []Call {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slowestCalls(slices.Concat(s.mu.periods[:]...))
}
