// Package clock has the time of a member, as an interface that the simulator replaces.
package clock

import (
	"context"
	"time"
)

// Clock is a member's time. In the simulator each member has its own clock, which can drift, jump and stop.
type Clock interface {
	// Now returns the monotonic time since some moment before the node was created. It never goes back.
	Now() time.Duration
	// Wall returns the time of day, for people to read. No answer depends on it.
	Wall() time.Time
	// NewTicker returns a Timer that fires every d, which must be positive. Ticks that the receiver misses are dropped.
	NewTicker(d time.Duration) Timer
	// NewTimer returns a Timer that fires once after d.
	NewTimer(d time.Duration) Timer
}

// Timer fires by sending on its channel.
type Timer interface {
	C() <-chan time.Time
	// Reset makes the timer fire d from now; a ticker also changes its period to d. A tick that was
	// not received yet is dropped.
	Reset(d time.Duration)
	Stop()
}

// System returns the clock of the operating system.
func System() Clock { return systemClock{time.Now()} }

type systemClock struct{ started time.Time }

func (c systemClock) Now() time.Duration              { return time.Since(c.started) }
func (c systemClock) Wall() time.Time                 { return time.Now() }
func (c systemClock) NewTicker(d time.Duration) Timer { return ticker{time.NewTicker(d)} }
func (c systemClock) NewTimer(d time.Duration) Timer  { return timer{time.NewTimer(d)} }

type ticker struct{ *time.Ticker }

func (t ticker) C() <-chan time.Time { return t.Ticker.C }

type timer struct{ *time.Timer }

func (t timer) C() <-chan time.Time   { return t.Timer.C }
func (t timer) Reset(d time.Duration) { t.Timer.Reset(d) }
func (t timer) Stop()                 { t.Timer.Stop() }

// Sleep waits for d by clock. It returns the error of ctx if that ends first.
func Sleep(ctx context.Context, clock Clock, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Every calls do at each interval d of clock, until ctx ends.
func Every(ctx context.Context, clock Clock, d time.Duration, do func()) {
	ticker := clock.NewTicker(d)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C():
			do()
		case <-ctx.Done():
			return
		}
	}
}
