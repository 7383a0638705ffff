// Package callstats collects the statistics of a member's calls: their rates and durations, a sample of who has caused
// which load, and the operations of administrators. It passes them to the record, and keeps the last minutes for
// Browse.Busiest.
//
// Use: call New, AddMethod for each RPC, and Start. Tell the Recorder of each call. At the end close Options.Stopping,
// and call Wait.
package callstats

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"holdfast/internal/api/access"
	"holdfast/internal/cluster/watch"
	"holdfast/internal/feature/diagnose/activity"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/mvcc"
)

// Node is the member as a Recorder sees it.
type Node interface {
	MemberID() ident.MemberID
	KV() *mvcc.Store
	Auth() *auth.Store
	Watch() *watch.Hub
	Sizes() mvcc.Sizes
}

// Options are the parts of the member that a Recorder uses. All are required.
type Options struct {
	Access   *access.Control
	Record   *record.Record
	Metrics  *prometheus.Registry // gathered at the end of each period
	Stopping <-chan struct{}

	// Describe returns the text of an encoded request, without its values.
	Describe func(method string, request []byte) string
	// StreamLoads returns a sample of what the open streams did in a period of so many seconds.
	StreamLoads func(seconds float64) []*holdfastpb.ClientLoad
	// Gathered gets the metrics of each complete period.
	Gathered func([]*dto.MetricFamily)
}

// Recorder collects this member's request statistics for Browse.Busiest and for the record.
// It has a goroutine while the server serves.
type Recorder struct {
	node    Node
	o       Options
	methods []*Method

	reads  activity.Reads
	slow   activity.Slow
	times  [activity.Kinds]activity.Durations
	errors [activity.Kinds]atomic.Uint64
	once   sync.Once
	done   chan struct{} // closed when the goroutine has ended, or will never start

	mu struct {
		sync.Mutex
		// points span the period of Browse.Busiest. At first, the oldest has only the time and revision of the start.
		points []activity.Point
	}
}

// New returns the Recorder of a member.
func New(n Node, o Options) *Recorder {
	r := &Recorder{node: n, o: o, done: make(chan struct{})}
	r.mu.points = []activity.Point{{At: time.Now(), Revision: n.KV().Revision()}}
	return r
}

// Start starts the goroutine, unless it runs. It ends when the server stops.
func (r *Recorder) Start() {
	r.once.Do(func() { go r.run() })
}

// Wait waits until the last period is recorded, or ctx ends.
func (r *Recorder) Wait(ctx context.Context) {
	r.once.Do(func() { close(r.done) })
	select {
	case <-r.done:
	case <-ctx.Done():
	}
}

// run maintains the request statistics until the server stops. Each second it advances the samples. At each multiple of
// record.Interval, and at the end, it passes a period to the record.
func (r *Recorder) run() {
	defer close(r.done)
	last := r.totals()
	for {
		now := time.Now()
		due := now.Add(time.Second - time.Duration(now.Nanosecond()))
		select {
		case <-r.o.Stopping:
			r.endPeriod(&last, r.totals(), time.Millisecond)
			return
		case <-time.After(time.Until(due)):
		}
		r.reportPause(time.Since(due))
		r.o.Record.Calls.Tick()
		if !time.Now().Truncate(record.Interval).Equal(last.at.Truncate(record.Interval)) {
			r.endPeriod(&last, r.totals(), record.Interval)
			r.o.Gathered(last.families)
		}
	}
}

// reportPause records that a timer was late by a second or more. The wait for a timer needs no lock and no disk, and
// uses the monotonic clock, so the process itself was held up. To other members that looks like a broken network.
func (r *Recorder) reportPause(late time.Duration) {
	if late < time.Second {
		return
	}
	what := event.Textf("%v had not run for %.1f s: it was frozen, or short of CPU or memory",
		r.node.MemberID(), late.Seconds())
	r.o.Record.Report(event.Event{Kind: event.Paused, What: what, Amount: late.Milliseconds()})
}

// endPeriod records the time between two readings, and replaces the earlier one. The end is rounded down to unit.
func (r *Recorder) endPeriod(last *totals, now totals, unit time.Duration) {
	length := now.at.Sub(last.at)
	if length <= 0 {
		return
	}
	// last.at is wrong if the clock was set since. The millisecond covers the drift between the two clocks.
	start := now.at.Add(time.Millisecond - length)
	point := now.since(last)
	period := &holdfastpb.Period{
		Start:   start.Truncate(time.Second).UnixMilli(),
		Seconds: length.Seconds(),
		Point:   PointOf(&point),
		Calls:   now.callsSince(last),
		Clients: r.o.StreamLoads(length.Seconds()),
	}
	period.Point.Time = now.at.Truncate(unit).UnixMilli()
	period.Start = min(period.Start, period.Point.Time-1)
	if call, ok := r.slow.EndPeriod(); ok {
		period.Slowest = append(period.Slowest, SlowCallOf(call, ""))
	}
	r.o.Record.AddPeriod(period)
	*last = now

	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.points = append(r.mu.points[max(len(r.mu.points)-int(busyPeriod/record.Interval), 0):], point)
}

// WindowStart returns the time and the revision at which the period of Browse.Busiest begins.
func (r *Recorder) WindowStart() (time.Time, ident.Revision) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.points[0].At, r.mu.points[0].Revision
}

// latest returns the point of the last period, or nil if none has ended recently.
func (r *Recorder) latest() *activity.Point {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.mu.points[len(r.mu.points)-1]
	if len(r.mu.points) == 1 || time.Since(last.At) > 2*record.Interval {
		return nil
	}
	return &last
}

// busyPeriod is the period that Busiest reports.
const busyPeriod = 5 * time.Minute
