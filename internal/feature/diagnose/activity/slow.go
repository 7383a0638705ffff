package activity

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Slow keeps the slowest calls of each of the last minutes.
type Slow struct {
	// floor is how long a call must take to be among the slowest of the current minute.
	floor atomic.Int64
	mu    struct {
		sync.Mutex
		minutes [slowMinutes][]Call // the current one first; each with its slowest call first
		seconds int                 // since the current one began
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
	slowMinutes = 5
	slowCalls   = 20 // that are kept of a minute
)

// Qualifies reports whether a call that took this long should be passed to Observe.
func (s *Slow) Qualifies(took time.Duration) bool { return int64(took) > s.floor.Load() }

// Observe keeps a call, if it is among the slowest.
func (s *Slow) Observe(c Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := &s.mu.minutes[0]
	*now = slowestCalls(append(*now, c))
	if len(*now) == slowCalls {
		s.floor.Store(int64((*now)[slowCalls-1].Took))
	}
}

func slowestCalls(calls []Call) []Call {
	slices.SortStableFunc(calls, func(a, b Call) int { return cmp.Compare(b.Took, a.Took) })
	return calls[:min(len(calls), slowCalls)]
}

// Tick drops the oldest minute when a new one begins. Call it once a second.
func (s *Slow) Tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.seconds++; s.mu.seconds < 60 {
		return
	}
	s.mu.seconds = 0
	copy(s.mu.minutes[1:], s.mu.minutes[:])
	s.mu.minutes[0] = nil
	s.floor.Store(0)
}

// Calls returns the slowest calls of the last minutes, the slowest first.
func (s *Slow) Calls() []Call {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slowestCalls(slices.Concat(s.mu.minutes[:]...))
}
