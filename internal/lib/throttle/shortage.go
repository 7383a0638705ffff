package throttle

import (
	"context"
	"sync/atomic"
	"time"

	"holdfast/internal/lib/wakeup"
)

// shortageWindow is how long one measurement of a Shortage lasts.
const shortageWindow = 500 * time.Millisecond

// Shortage finds out whether this process is short of processors: its threads wait longer for one than they run.
// A shortage ends when they wait at most half as long. Otherwise a remedy that works would turn itself off.
// It measures only while somebody asks, so it costs an idle member nothing.
type Shortage struct {
	times func() (running, waiting time.Duration)
	asked chan struct{}
	short atomic.Bool
}

// NewShortage returns a Shortage, which needs Run. Where the system does not count the waits, it never reports one.
func NewShortage() *Shortage {
	return &Shortage{times: threadTimes, asked: make(chan struct{}, 1)}
}

// Short returns the result of the last measurement, and requests the next one. It does not block.
func (s *Shortage) Short() bool {
	wakeup.Signal(s.asked)
	return s.short.Load()
}

// Run does the requested measurements until ctx ends.
func (s *Shortage) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.asked:
		}
		ranBefore, waitedBefore := s.times()
		select {
		case <-ctx.Done():
			return
		case <-time.After(shortageWindow):
		}
		ran, waited := s.times()
		tolerated := ran - ranBefore // negative if a thread has ended
		if s.short.Load() {
			tolerated /= 2
		}
		s.short.Store(tolerated > 0 && waited-waitedBefore > tolerated)
	}
}
