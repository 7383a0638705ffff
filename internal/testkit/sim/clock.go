package sim

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"sync"
	"time"

	"holdfast/internal/lib/clock"
)

// hostClock is the clock of one host. It can run fast or slow, stop, and show any time of day.
type hostClock struct {
	host *host

	mu struct {
		sync.Mutex
		world  time.Duration // the world's time when rate or stands was last changed
		local  time.Duration // what the clock showed then
		rate   float64       // local time per world time
		stands bool
		wall   time.Duration // offset of the time of day
	}
}

func newClock(h *host) *hostClock {
	c := &hostClock{host: h}
	c.mu.rate = 1
	return c
}

// read returns the monotonic time. The lock is held.
func (c *hostClock) read() time.Duration {
	if c.mu.stands {
		return c.mu.local
	}
	return c.mu.local + time.Duration(float64(c.host.w.now()-c.mu.world)*c.mu.rate)
}

// set changes the rate of the clock. Timers that are already set keep their time.
func (c *hostClock) set(rate float64, stands bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.local = c.read()
	c.mu.world = c.host.w.now()
	c.mu.rate, c.mu.stands = rate, stands
}

func (c *hostClock) rate() float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.rate
}

// jump changes the time of day.
func (c *hostClock) jump(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.wall += d
}

// lifeClock is a host's clock for one life of its member. Its timers do not fire after the end of
// that life.
type lifeClock struct {
	*hostClock
	life *life
}

var _ clock.Clock = lifeClock{}

// Now returns the host's monotonic time.
func (c lifeClock) Now() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.read()
}

// Wall returns the host's time of day.
func (c lifeClock) Wall() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.host.w.began.Add(c.read() + c.mu.wall)
}

// NewTicker returns a timer that fires every d.
func (c lifeClock) NewTicker(d time.Duration) clock.Timer { return c.timer(d, d) }

// NewTimer returns a timer that fires once.
func (c lifeClock) NewTimer(d time.Duration) clock.Timer { return c.timer(d, 0) }

func (c lifeClock) timer(d, every time.Duration) clock.Timer {
	t := &timer{clock: c, c: make(chan time.Time, 1), every: every}
	// Each life has its own sources. A life that has ended still sets timers while it stops, in no fixed order (Z3).
	t.source = c.host.w.source(fmt.Sprintf("clock %s/%d %s", c.host.name, c.life.number, caller()))
	t.set(d)
	return t
}

// caller returns the name of the function that requested a timer. The name decides the order of two
// timers that fire at the same moment. It skips the helpers that many goroutines share: timers with one name are
// numbered in the order in which they are set, and the seed does not decide that order between goroutines.
func caller() string {
	var pcs [2]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(4, pcs[:])])
	for {
		frame, more := frames.Next()
		name := frame.Function[strings.LastIndexByte(frame.Function, '/')+1:]
		if shared := name == "clock.Sleep" || name == "clock.Every"; !shared || !more {
			return name
		}
	}
}

type timer struct {
	clock  lifeClock
	source *source
	c      chan time.Time

	mu struct {
		sync.Mutex
		next *event // nil if the timer is stopped
	}
	every time.Duration // in local time; 0 for a timer that fires once
}

// C returns the channel of the timer.
func (t *timer) C() <-chan time.Time { return t.c }

// Stop stops the timer.
func (t *timer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stop()
}

func (t *timer) stop() {
	if t.mu.next != nil {
		t.clock.host.w.cancel(t.mu.next)
		t.mu.next = nil
	}
	select {
	case <-t.c:
	default:
	}
}

// Reset sets the timer to fire after d.
func (t *timer) Reset(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stop()
	if t.every > 0 {
		t.every = d
	}
	t.set(d)
}

func (t *timer) set(d time.Duration) {
	// Round up. On a fast clock, a timer for the last nanosecond would otherwise fire again and again without any time passing.
	wait := time.Duration(math.Ceil(float64(max(d, 0)) / t.clock.rate()))
	e := &event{at: t.source.s.now() + wait, life: t.clock.life, timer: true, what: "rings"}
	e.do = func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.mu.next != e {
			return
		}
		t.mu.next = nil
		if t.every > 0 {
			t.set(t.every)
		}
		select {
		case t.c <- t.clock.Wall():
		default:
		}
	}
	t.mu.next = t.source.put(e)
}
