package record

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
)

// Interval is the length of the shortest periods. They end at multiples of it, so those of all members line up.
const Interval = 10 * time.Second

const (
	intervalMillis = int64(Interval / time.Millisecond)
	minuteMillis   = int64(time.Minute / time.Millisecond)
	minutesPerWeek = 7 * 24 * 60
)

// AddPeriod records a period that has just ended, with the calls in r.Calls. It takes ownership of p.
func (r *Record) AddPeriod(p *holdfastpb.Period) {
	counts := r.Calls.moveTo(p)
	for _, call := range p.Slowest {
		call.User, call.Client = cleanText(call.User, maxNameBytes), cleanText(call.Client, maxNameBytes)
		call.Request = cleanText(call.Request, maxRequestBytes)
	}
	r.periods.Lock()
	defer r.periods.Unlock()
	r.periods.detector.inspect(r, p, counts)
	shrink(p, r.periodBytes())
	r.add(r.recent, p.Point.Time, p)
	if m := r.periods.minute; m != nil && roundUp(m.Point.Time, minuteMillis) != roundUp(p.Point.Time, minuteMillis) {
		r.endMinute() // the process has paused, or the clock was set
	}
	r.periods.minute = mergePeriods(r.periods.minute, p)
	if p.Point.Time%minuteMillis == 0 {
		r.endMinute()
	}
}

// endMinute stores the current minute. The caller holds r.periods.
func (r *Record) endMinute() {
	if m := r.periods.minute; m != nil {
		shrink(m, r.periodBytes())
		r.add(r.minutes, m.Point.Time, m)
		r.periods.minute = nil
	}
}

func roundUp(at, step int64) int64 { return (at + step - 1) / step * step }

// minPeriodBytes leaves room for a few clients. A very small record rather keeps less than a week.
const minPeriodBytes = 1000

// periodBytes returns the size of a period with which a week of minutes fits, even just after a file was removed.
func (r *Record) periodBytes() int {
	size := int64(MaxBytes)
	if c := r.config.Load(); c != nil {
		size = c.MaxBytes
	}
	usable := r.minutes.limit(size) * (filesPerSeries - 2) / filesPerSeries
	return max(int(usable/minutesPerWeek)-frameHeaderBytes, minPeriodBytes)
}

// storedShare is the least share of a row that is stored by itself.
const storedShare = 0.02

// shrink keeps the slowest call of p, and folds its clients until it has at most limit bytes.
func shrink(p *holdfastpb.Period, limit int) {
	p.Slowest = slowest(p.Slowest, 1)
	p.Clients = foldUntil(p.Clients, storedShare, func(rows []*row) bool {
		p.Clients = rows
		return proto.Size(p) <= limit
	})
}

// slowest returns the limit slowest calls.
func slowest(calls []*holdfastpb.SlowCall, limit int) []*holdfastpb.SlowCall {
	slices.SortStableFunc(calls, func(a, b *holdfastpb.SlowCall) int { return cmp.Compare(b.Seconds, a.Seconds) })
	return calls[:min(len(calls), limit)]
}

// clientsField is the number of Period.Clients.
const clientsField = 5

// decodePeriod returns the period in a frame, or nil. Without withClients it decodes only the fields before the
// clients, which are a tenth of the bytes.
func decodePeriod(f frame, withClients bool) *holdfastpb.Period {
	body := f.body()
	for at := 0; !withClients && at < len(body); {
		field, _, size := protowire.ConsumeField(body[at:])
		if size < 0 || field >= clientsField {
			body = body[:at]
			break
		}
		at += size
	}
	p := new(holdfastpb.Period)
	if proto.Unmarshal(body, p) != nil || p.Point == nil || p.Seconds <= 0 {
		return nil
	}
	return p
}

// mergePeriods returns the sum of two periods of one member. sum may be nil. It takes ownership of both.
func mergePeriods(sum, p *holdfastpb.Period) *holdfastpb.Period {
	if sum == nil {
		return p
	}
	if p.Point.Time >= sum.Point.Time {
		sum.Point = mergePoints(sum.Point, p.Point, p.Seconds/(sum.Seconds+p.Seconds))
	} else {
		sum.Point = mergePoints(p.Point, sum.Point, sum.Seconds/(sum.Seconds+p.Seconds))
	}
	sum.Start, sum.Seconds = min(sum.Start, p.Start), sum.Seconds+p.Seconds
	for _, c := range p.Calls {
		i := slices.IndexFunc(sum.Calls, func(have *holdfastpb.CallTotals) bool { return have.Kind == c.Kind })
		if i < 0 {
			sum.Calls = append(sum.Calls, c)
			continue
		}
		have := sum.Calls[i]
		have.Calls, have.Errors, have.P99 = have.Calls+c.Calls, have.Errors+c.Errors, max(have.P99, c.P99)
	}
	sum.Clients, sum.Slowest = append(sum.Clients, p.Clients...), append(sum.Slowest, p.Slowest...)
	return sum
}

// mergePoints combines a point a with a later one b, which covers shareOfB of their time. Peaks are kept, so that a
// spike still shows in the graph of a week.
func mergePoints(a, b *holdfastpb.Point, shareOfB float64) *holdfastpb.Point {
	mean := func(x, y float64) float64 { return x + (y-x)*shareOfB }
	median := func(x, y float64) float64 { return mean(cmp.Or(x, y), cmp.Or(y, x)) } // 0 means that there was no call
	return &holdfastpb.Point{
		Time: b.Time, Revision: b.Revision, Disk: b.Disk, Live: b.Live, DiskFree: b.DiskFree,

		Ranges:     mean(a.Ranges, b.Ranges),
		Puts:       mean(a.Puts, b.Puts),
		Deletes:    mean(a.Deletes, b.Deletes),
		Txns:       mean(a.Txns, b.Txns),
		Leases:     mean(a.Leases, b.Leases),
		Events:     mean(a.Events, b.Events),
		Others:     mean(a.Others, b.Others),
		Errors:     mean(a.Errors, b.Errors),
		Processors: mean(a.Processors, b.Processors),

		ReadP50:  median(a.ReadP50, b.ReadP50),
		WriteP50: median(a.WriteP50, b.WriteP50),
		SyncP50:  median(a.SyncP50, b.SyncP50),

		ReadP99:  max(a.ReadP99, b.ReadP99),
		WriteP99: max(a.WriteP99, b.WriteP99),
		SyncP99:  max(a.SyncP99, b.SyncP99),
		PeerP99:  max(a.PeerP99, b.PeerP99),
		Memory:   max(a.Memory, b.Memory),
		Watchers: max(a.Watchers, b.Watchers),
	}
}
