package callstats

import (
	"time"

	dto "github.com/prometheus/client_model/go"

	"holdfast/internal/feature/diagnose/activity"
	"holdfast/internal/holdfastpb"
)

// totals are the counters since the member's start, and the current gauges.
type totals struct {
	at         time.Time
	requests   [activity.Kinds]uint64
	errors     [activity.Kinds]uint64
	times      [activity.Kinds]activity.Histogram
	syncs      *dto.Histogram
	roundTrips map[string]*dto.Histogram // by peer
	seconds    float64                   // of all processors
	now        activity.Point
	families   []*dto.MetricFamily
}

// totals reads the member's counters and gauges. The difference of two results gives the rates and latencies between
// them.
func (r *Recorder) totals() totals {
	t := totals{at: time.Now(), roundTrips: map[string]*dto.Histogram{}}
	for kind := range activity.Kinds {
		t.times[kind], t.errors[kind] = r.times[kind].Snapshot(), r.errors[kind].Load()
	}
	for _, m := range r.methods {
		t.requests[m.kind] += m.Started.Load()
	}
	watch := r.node.Watch().Counts()
	t.requests[activity.Events] = uint64(watch.Sent)
	t.now = activity.Point{At: t.at, Revision: r.node.KV().Revision(), Watchers: watch.Watchers}
	sizes := r.node.Sizes()
	t.now.Disk, t.now.Live = sizes.Disk, sizes.Live
	t.families, _ = r.o.Metrics.Gather() // a partial result is used
	for _, f := range t.families {
		if len(f.Metric) == 0 {
			continue
		}
		switch m := f.Metric[0]; f.GetName() {
		case "etcd_disk_wal_fsync_duration_seconds":
			t.syncs = m.Histogram
		case "etcd_network_peer_round_trip_time_seconds":
			for _, peer := range f.Metric {
				t.roundTrips[peer.Label[0].GetValue()] = peer.Histogram
			}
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
		p.Errors += float64(t.errors[k]-before.errors[k]) / seconds
	}
	for peer, trips := range t.roundTrips {
		p.PeerP99 = max(p.PeerP99, quantile(before.roundTrips[peer], trips, 0.99))
	}
	reads, readsBefore := &t.times[activity.Ranges], &before.times[activity.Ranges]
	writes, writesBefore := t.writes(), before.writes()
	p.ReadP50, p.ReadP99 = reads.Quantile(readsBefore, 0.5), reads.Quantile(readsBefore, 0.99)
	p.WriteP50, p.WriteP99 = writes.Quantile(writesBefore, 0.5), writes.Quantile(writesBefore, 0.99)
	p.SyncP50, p.SyncP99 = quantile(before.syncs, t.syncs, 0.5), quantile(before.syncs, t.syncs, 0.99)
	p.Processors = (t.seconds - before.seconds) / seconds
	return p
}

// quantile returns the q-quantile of the durations that a Prometheus histogram has counted between two readings. It
// interpolates linearly within a bucket.
func quantile(before, after *dto.Histogram, q float64) time.Duration {
	if after.GetSampleCount() < before.GetSampleCount() {
		before = nil // the histogram was made anew
	}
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
			seconds := lowerBound + (b.GetUpperBound()-lowerBound)*(rank-countBelow)/(count-countBelow)
			return time.Duration(seconds * float64(time.Second))
		}
		lowerBound, countBelow = b.GetUpperBound(), count
	}
	return time.Duration(lowerBound * float64(time.Second))
}

// writes returns the durations of all kinds of writes.
func (t *totals) writes() *activity.Histogram {
	var sum activity.Histogram
	for i := range sum {
		sum[i] = t.times[activity.Puts][i] + t.times[activity.Deletes][i] + t.times[activity.Txns][i]
	}
	return &sum
}

// callKinds are the values of CallTotals.Kind. Watch events are no calls.
var callKinds = [activity.Kinds]string{activity.Ranges: "range", activity.Puts: "put", activity.Deletes: "delete",
	activity.Txns: "txn", activity.Leases: "lease", activity.Others: "other"}

// callsSince returns the calls between an earlier reading and t, by kind.
func (t *totals) callsSince(before *totals) (list []*holdfastpb.CallTotals) {
	for k, name := range callKinds {
		c := &holdfastpb.CallTotals{
			Kind:   name,
			Calls:  int64(t.requests[k] - before.requests[k]),
			Errors: int64(t.errors[k] - before.errors[k]),
			P99:    float32(t.times[k].Quantile(&before.times[k], 0.99).Seconds()),
		}
		if name != "" && (c.Calls > 0 || c.P99 > 0) {
			list = append(list, c)
		}
	}
	return list
}
