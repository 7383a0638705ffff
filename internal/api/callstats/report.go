package callstats

import (
	"strings"
	"time"

	"holdfast/internal/feature/diagnose/activity"
	"holdfast/internal/holdfastpb"
)

// Report holds a member's recent reads and slow calls. It is sent to other members as JSON.
type Report struct {
	Reads   []BusyRead
	Seconds float64 // the period that Reads covers
	Slowest []activity.Call
	Now     *activity.Point // nil before there is one
}

// BusyRead is an interval of keys with the number of times that it was read.
type BusyRead struct {
	Key, End []byte // as in a RangeRequest
	Times    int64
}

// Report returns this member's recent load for Browse.Busiest: how often each key range was read in the last few
// minutes, the slowest calls, and the latest sample of its request rates and resource use.
func (r *Recorder) Report() Report {
	windowStart, _ := r.WindowStart()
	samples := r.reads.Since(windowStart)
	// Reads are sampled: each sample stands for Weight reads. Add them up by key range.
	type interval struct{ key, end string }
	readCounts := map[interval]float64{}
	for _, read := range samples {
		key, end := read.Interval.Wire()
		readCounts[interval{string(key), string(end)}] += read.Weight
	}
	result := Report{Seconds: max(time.Since(windowStart).Seconds(), 1), Slowest: r.slow.Calls()}
	for keys, count := range readCounts {
		result.Reads = append(result.Reads, BusyRead{[]byte(keys.key), []byte(keys.end), int64(count + 0.5)})
	}
	result.Now = r.latest()
	return result
}

// SlowCallOf converts a slow call of the named member to its message.
func SlowCallOf(c activity.Call, member string) *holdfastpb.SlowCall {
	return &holdfastpb.SlowCall{Time: c.Began.UnixMilli(), Seconds: c.Took.Seconds(), Method: c.Method,
		Client: c.Client, User: strings.ToValidUTF8(c.User, "?"), Request: c.Request, Member: member}
}

// PointOf converts a point to its message.
func PointOf(p *activity.Point) *holdfastpb.Point {
	return &holdfastpb.Point{
		Time: p.At.UnixMilli(), Revision: int64(p.Revision),
		Ranges: p.Rates[activity.Ranges], Puts: p.Rates[activity.Puts], Deletes: p.Rates[activity.Deletes], Txns: p.Rates[activity.Txns],
		Leases: p.Rates[activity.Leases], Events: p.Rates[activity.Events], Others: p.Rates[activity.Others],
		ReadP50: p.ReadP50.Seconds(), ReadP99: p.ReadP99.Seconds(), WriteP50: p.WriteP50.Seconds(), WriteP99: p.WriteP99.Seconds(),
		SyncP50: p.SyncP50.Seconds(), SyncP99: p.SyncP99.Seconds(), PeerP99: p.PeerP99.Seconds(), Errors: p.Errors,
		Processors: p.Processors, Memory: p.Memory, Watchers: p.Watchers, Disk: p.Disk, Live: p.Live, DiskFree: p.DiskFree,
	}
}
