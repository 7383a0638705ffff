package throttle

import (
	"context"
	"sync"
	"time"
)

// Share is the ratio of pauses to work for a background task while writers wait.
type Share struct {
	PauseFactor int           // a pause is this many times as long as the work before it
	MaxPause    time.Duration // the longest pause
	MinWork     time.Duration // less work than this is not followed by a pause
	Exact       bool          // a pause that took longer than planned shortens later ones
}

// After returns the pause after work that took this long.
func (s Share) After(worked time.Duration) time.Duration {
	return min(time.Duration(s.PauseFactor)*worked, s.MaxPause)
}

// Work throttles one background task. Goroutines that share a Work pause at the same time, so that none of
// them takes the processor that another has left.
type Work struct {
	writers   *Writers
	share     Share
	urgency   func() float64
	mu        sync.Mutex
	began     time.Time     // when the current work began; during a pause, when that ends
	overslept time.Duration // how much longer than planned the last pauses were
}

// Work returns a Work that begins now.
func (w *Writers) Work(s Share) *Work { return w.UrgentWork(s, func() float64 { return 0 }) }

// UrgentWork returns a Work that skips a fraction of each pause. urgency returns the current fraction, from 0 to 1.
func (w *Writers) UrgentWork(s Share, urgency func() float64) *Work {
	return &Work{writers: w, share: s, urgency: urgency, began: time.Now()}
}

// Begin marks the beginning of work after a time without any.
func (w *Work) Begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.began = time.Now()
}

// Pause is called after each piece of work. It sleeps if a pause is due, or until ctx ends.
func (w *Work) Pause(ctx context.Context) {
	if pause := w.Due(); pause > 0 {
		w.Sleep(ctx, pause)
	}
}

// Due returns how long background work should pause now: in proportion to the time worked since the last pause,
// shortened by its urgency and by what earlier pauses overslept. It is 0 if no client waits for a write. The caller
// must pass a result above 0 to Sleep.
func (w *Work) Due() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	worked := now.Sub(w.began)
	if worked < 0 {
		return -worked // the other goroutines are pausing
	}
	if worked < w.share.MinWork {
		return 0
	}
	w.began = now
	if !w.writers.Waiting() {
		w.overslept = 0
		return 0
	}
	pause := time.Duration((1-w.urgency())*float64(w.share.After(worked))) - w.overslept
	w.overslept = max(-pause, 0)
	w.began = now.Add(max(pause, 0))
	return max(pause, 0)
}

// Sleep pauses for the time that Due has returned, or until ctx ends. Waking late does not count as work; with
// Share.Exact it shortens later pauses.
func (w *Work) Sleep(ctx context.Context, pause time.Duration) {
	Sleep(ctx, pause)
	w.mu.Lock()
	defer w.mu.Unlock()
	if late := time.Since(w.began); late > 0 { // the timer, or the processor, came late
		w.began = w.began.Add(late)
		if w.share.Exact {
			w.overslept = min(w.overslept+late, w.share.MaxPause)
		}
	}
}

// Sleep waits for d, or until ctx ends. It reports whether d has passed.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// Scan throttles a long read by one goroutine, on a clock that may be simulated.
type Scan struct {
	Share
	Now     func() time.Duration
	Wait    func(time.Duration) error
	Resumed time.Duration // when the scan began, or its last pause ended
	owed    time.Duration // pauses that were too short for a timer
}

// minPause is the shortest pause that is worth a timer.
const minPause = 2 * time.Millisecond

// Pause is called between two pieces of work. It calls Wait with the pause for the work since the last one, or with
// least if that is longer.
func (s *Scan) Pause(least time.Duration) (err error) {
	worked := s.Now() - s.Resumed
	if worked < s.MinWork {
		return nil
	}
	if s.owed += max(least, s.After(worked)); s.owed >= minPause {
		s.owed, err = 0, s.Wait(s.owed)
	}
	s.Resumed = s.Now()
	return err
}
