package recent

import (
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/internal/lib/metric"
)

// Counter passes events on to a counter of Prometheus. It exports two gauges about the recent ones: NAME, their number,
// and NAME_window_seconds, how far back that number reaches. Any goroutine may use it.
type Counter struct {
	prometheus.Counter
	window time.Duration

	mu struct {
		sync.Mutex
		groups []group // oldest first; at most one for each minute of the window
	}
}

// group has the events of one minute, which begins with the first of them. They are forgotten together.
type group struct {
	began  time.Time
	events float64
}

// NewCounter registers a Counter with r, which may be nil. what completes the help text, as in "leader changes".
func NewCounter(r prometheus.Registerer, name, what string, window time.Duration, total prometheus.Counter) *Counter {
	c := &Counter{Counter: total, window: window}
	if r != nil {
		metric.Collect(r, func(out metric.Report) {
			out.Gauge(name, "The number of recent "+what+".", c.recent())
			out.Gauge(name+"_window_seconds", "For how long "+what+" count as recent.", window.Seconds())
		})
	}
	return c
}

// Inc records one event.
func (c *Counter) Inc() { c.Add(1) }

// Add records a number of events.
func (c *Counter) Add(events float64) {
	c.Counter.Add(events)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forget()
	if n := len(c.mu.groups); n == 0 || time.Since(c.mu.groups[n-1].began) >= time.Minute {
		c.mu.groups = append(c.mu.groups, group{began: time.Now()})
	}
	c.mu.groups[len(c.mu.groups)-1].events += events
}

// recent returns the number of events within the window.
func (c *Counter) recent() (events float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forget()
	for _, g := range c.mu.groups {
		events += g.events
	}
	return events
}

// forget drops the groups that have left the window. The caller holds mu.
func (c *Counter) forget() {
	c.mu.groups = slices.DeleteFunc(c.mu.groups, func(g group) bool { return time.Since(g.began) >= c.window })
}
