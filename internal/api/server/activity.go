package server

import (
	"context"
	"strings"
	"sync"
	"time"

	dto "github.com/prometheus/client_model/go"

	"holdfast/internal/feature/diagnose/activity"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/listener"
	"holdfast/internal/state/command"
)

// activityRecorder collects this member's request statistics for Browse.Busiest and Browse.Figures.
// It has a goroutine while the server serves.
type activityRecorder struct {
	s             *Server
	reads         activity.Reads
	slow          activity.Slow
	hour          activity.Hour
	readTimes     activity.Durations
	writeTimes    activity.Durations
	once          sync.Once
	began         time.Time
	beganRevision ident.Revision
}

// classify chooses the counter and the histogram for the calls of m.
func (r *activityRecorder) classify(m *method) {
	m.activityKind = activity.Others
	switch {
	case m.service == "etcdserverpb.KV":
		switch m.name {
		case "Range", "RangeStream":
			m.activityKind, m.durations = activity.Ranges, &r.readTimes
		case "Put":
			m.activityKind, m.durations = activity.Puts, &r.writeTimes
		case "DeleteRange":
			m.activityKind, m.durations = activity.Deletes, &r.writeTimes
		case "Txn":
			m.activityKind, m.durations = activity.Txns, &r.writeTimes
		}
	case m.service == "etcdserverpb.Lease":
		m.activityKind = activity.Leases
	}
}

// record adds a finished call to the latency histogram of its method, and to the list of slow calls if it was slow.
// Calls of Lock and Election (the services named v3…) wait by design and are not listed, nor is Busiest, which returns
// that list.
func (r *activityRecorder) record(ctx context.Context, m *method, start time.Time, took time.Duration, request []byte) {
	if m.durations != nil {
		m.durations.Observe(took)
	}
	if !r.slow.Qualifies(took) || strings.HasPrefix(m.service, "v3") || m.name == "Busiest" {
		return
	}
	r.slow.Observe(activity.Call{Began: start, Took: took, Method: m.full, Client: listener.RemoteAddress(ctx), Request: describe(m.name, request)})
}

// recordTxnReads records the reads of a transaction that only reads.
func (r *activityRecorder) recordTxnReads(t *command.Txn) {
	for _, branch := range [2][]command.Op{t.Success, t.Failure} {
		for i := range branch {
			if op := branch[i].Range; op != nil {
				r.reads.Observe(op.Interval)
			}
		}
	}
}

// start starts the goroutine, unless it runs. It ends when the server stops.
func (r *activityRecorder) start() {
	r.once.Do(func() { go r.run() })
}

// run maintains the request statistics until the server stops. Each second it advances the counts of reads and slow
// calls, and in each activity.Interval it adds a sample of rates and latencies to the last hour's series.
func (r *activityRecorder) run() {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	last := r.totals()
	for {
		select {
		case <-r.s.stopping:
			return
		case <-ticker.C:
		}
		r.reads.Tick()
		r.slow.Tick()
		if time.Since(last.at) >= activity.Interval-time.Second/2 {
			next := r.totals()
			r.hour.Add(next.since(&last))
			last = next
		}
	}
}

// windowStart returns the time and the revision at which the period of Browse.Busiest begins: those of the newest
// statistics sample that is at least busyMinutes old, or of the server's start.
func (r *activityRecorder) windowStart() (time.Time, ident.Revision) {
	wanted := time.Now().Add(-busyMinutes * time.Minute)
	moment, revision := r.began, r.beganRevision
	for _, p := range r.hour.Since(time.Time{}) {
		if p.At.After(wanted) {
			break
		}
		moment, revision = p.At, p.Revision
	}
	return moment, revision
}

// busyMinutes is the period that Busiest reports.
const busyMinutes = 5

// totals are the counters since the member's start, and the current gauges.
type totals struct {
	at       time.Time
	requests [activity.Kinds]uint64
	reads    activity.Histogram
	writes   activity.Histogram
	syncs    *dto.Histogram
	seconds  float64 // of all processors
	now      activity.Point
}

// totals reads the member's counters and gauges. The difference of two results gives the rates and latencies between
// them.
func (r *activityRecorder) totals() totals {
	t := totals{at: time.Now(), reads: r.readTimes.Snapshot(), writes: r.writeTimes.Snapshot()}
	for _, m := range r.s.methods {
		t.requests[m.activityKind] += m.counts.started.Load()
	}
	watch := r.s.node.Watch().Counts()
	t.requests[activity.Events] = uint64(watch.Sent)
	t.now = activity.Point{At: t.at, Revision: r.s.node.KV().Revision(), Watchers: watch.Watchers}
	sizes := r.s.node.Sizes()
	t.now.Disk, t.now.Live = sizes.Disk, sizes.Live
	families, _ := r.s.o.Metrics.Gather() // a partial result is used
	for _, f := range families {
		if len(f.Metric) == 0 {
			continue
		}
		switch m := f.Metric[0]; f.GetName() {
		case "etcd_disk_wal_fsync_duration_seconds":
			t.syncs = m.Histogram
		case "process_cpu_seconds_total":
			t.seconds = m.Counter.GetValue()
		case "process_resident_memory_bytes":
			t.now.Memory = int64(m.Gauge.GetValue())
		case "holdfast_disk_free_bytes":
			t.now.DiskFree = int64(m.Gauge.GetValue())
		}
	}
	return t
}

// since returns the rates and quantiles between an earlier reading and t.
func (t *totals) since(before *totals) activity.Point {
	p, seconds := t.now, t.at.Sub(before.at).Seconds()
	for k := range p.Rates {
		p.Rates[k] = float64(t.requests[k]-before.requests[k]) / seconds
	}
	p.ReadP50, p.ReadP99 = t.reads.Quantile(&before.reads, 0.5), t.reads.Quantile(&before.reads, 0.99)
	p.WriteP50, p.WriteP99 = t.writes.Quantile(&before.writes, 0.5), t.writes.Quantile(&before.writes, 0.99)
	p.SyncP50, p.SyncP99 = quantile(before.syncs, t.syncs, 0.5), quantile(before.syncs, t.syncs, 0.99)
	p.Processors = (t.seconds - before.seconds) / seconds
	return p
}

// quantile returns the q-quantile of the durations that a Prometheus histogram has counted between two readings. It
// interpolates linearly within a bucket.
func quantile(before, after *dto.Histogram, q float64) time.Duration {
	rank := q * float64(after.GetSampleCount()-before.GetSampleCount())
	if rank == 0 {
		return 0
	}
	lowerBound, countBelow := 0.0, 0.0
	for i, b := range after.GetBucket() {
		count := float64(b.GetCumulativeCount())
		if old := before.GetBucket(); i < len(old) {
			count -= float64(old[i].GetCumulativeCount())
		}
		if count >= rank {
			return time.Duration((lowerBound + (b.GetUpperBound()-lowerBound)*(rank-countBelow)/(count-countBelow)) * float64(time.Second))
		}
		lowerBound, countBelow = b.GetUpperBound(), count
	}
	return time.Duration(lowerBound * float64(time.Second))
}
