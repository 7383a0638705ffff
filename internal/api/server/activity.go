package server

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	dto "github.com/prometheus/client_model/go"

	"holdfast/internal/feature/diagnose/activity"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/listener"
)

// activityRecorder collects this member's request statistics for Browse.Busiest and for the record.
// It has a goroutine while the server serves.
type activityRecorder struct {
	s      *Server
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

func (r *activityRecorder) init(s *Server) {
	r.s, r.done = s, make(chan struct{})
	r.mu.points = []activity.Point{{At: time.Now(), Revision: s.node.KV().Revision()}}
}

// activityKind returns the kind of a method's calls.
func activityKind(service, name string) activity.Kind {
	switch name {
	case "Range", "RangeStream":
		return activity.Ranges
	case "Put":
		return activity.Puts
	case "DeleteRange":
		return activity.Deletes
	case "Txn":
		return activity.Txns
	}
	if service == "etcdserverpb.Lease" {
		return activity.Leases
	}
	return activity.Others
}

// record counts a finished unary call, and lists it if it was slow. Calls of Lock and Election (the services named v3…)
// wait by design and are not timed, nor are those that ask all members for these statistics.
func (r *activityRecorder) record(ctx context.Context, m *method, c *finishedCall, took time.Duration) {
	r.s.sampleCall(ctx, m, c, took)
	if c.err != nil {
		r.errors[m.activityKind].Add(1)
	}
	if m.AsksAll || strings.HasPrefix(m.service, "v3") {
		return
	}
	r.times[m.activityKind].Observe(took)
	if r.slow.Qualifies(took) {
		r.slow.Observe(activity.Call{Began: c.start, Took: took, Method: m.full, Client: listener.RemoteAddress(ctx),
			User: cmp.Or(c.login, r.s.Access.UserOf(ctx)), Request: describe(m.name, c.request)})
	}
}

// start starts the goroutine, unless it runs. It ends when the server stops.
func (r *activityRecorder) start() {
	r.once.Do(func() { go r.run() })
}

// wait waits until the last period is recorded, or ctx ends.
func (r *activityRecorder) wait(ctx context.Context) {
	r.once.Do(func() { close(r.done) })
	select {
	case <-r.done:
	case <-ctx.Done():
	}
}

// run maintains the request statistics until the server stops. Each second it advances the samples. At each multiple of
// record.Interval, and at the end, it passes a period to the record.
func (r *activityRecorder) run() {
	defer close(r.done)
	last := r.totals()
	for {
		now := time.Now()
		due := now.Add(time.Second - time.Duration(now.Nanosecond()))
		select {
		case <-r.s.stopping:
			r.endPeriod(&last, r.totals(), time.Millisecond)
			return
		case <-time.After(time.Until(due)):
		}
		r.reportPause(time.Since(due))
		r.s.o.Record.Calls.Tick()
		if !time.Now().Truncate(record.Interval).Equal(last.at.Truncate(record.Interval)) {
			r.endPeriod(&last, r.totals(), record.Interval)
			r.recordFindings(last.families)
		}
	}
}

// recordFindings lets the doctor examine the metrics that were gathered for a period anyway.
func (r *activityRecorder) recordFindings(metrics []*dto.MetricFamily) {
	if r.s.o.Findings == nil {
		return
	}
	if status, err := (&maintenanceServer{s: r.s}).Status(context.Background(), nil); err == nil {
		r.s.o.Record.SetFindings(r.s.o.Findings(status, metrics))
	}
}

// reportPause records that a timer was late by a second or more. The wait for a timer needs no lock and no disk, and
// uses the monotonic clock, so the process itself was held up. To other members that looks like a broken network.
func (r *activityRecorder) reportPause(late time.Duration) {
	if late < time.Second {
		return
	}
	what := event.Textf("%v had not run for %.1f s: it was frozen, or short of CPU or memory",
		r.s.node.MemberID(), late.Seconds())
	r.s.o.Record.Report(event.Event{Kind: event.Paused, What: what, Amount: late.Milliseconds()})
}

// endPeriod records the time between two readings, and replaces the earlier one. The end is rounded down to unit.
func (r *activityRecorder) endPeriod(last *totals, now totals, unit time.Duration) {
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
		Point:   pointOf(&point),
		Calls:   now.callsSince(last),
		Clients: r.s.streamLoads(length.Seconds()),
	}
	period.Point.Time = now.at.Truncate(unit).UnixMilli()
	period.Start = min(period.Start, period.Point.Time-1)
	if call, ok := r.slow.EndPeriod(); ok {
		period.Slowest = append(period.Slowest, slowCallOf(call, ""))
	}
	r.s.o.Record.AddPeriod(period)
	*last = now

	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.points = append(r.mu.points[max(len(r.mu.points)-int(busyPeriod/record.Interval), 0):], point)
}

// windowStart returns the time and the revision at which the period of Browse.Busiest begins.
func (r *activityRecorder) windowStart() (time.Time, ident.Revision) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.points[0].At, r.mu.points[0].Revision
}

// latest returns the point of the last period, or nil if none has ended recently.
func (r *activityRecorder) latest() *activity.Point {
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
