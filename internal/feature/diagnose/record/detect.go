package record

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/shell"
)

// detector reports the periods that stand out, so that the events say where to look. It has two rules: burst for
// amounts in a period, and rise for levels. No decision of the member depends on it.
type detector struct {
	expired, refused, load, latency burst

	deleted deletionBursts
	failed  map[Failure]*burst
	slowest string // describes the peak of the current burst of latency

	watches, live rise
	writers       []*row // that have added bytes since live's mark
}

var (
	deletionRule = burstRule{least: 500, by: []measure{byDeleted}, addsUp: true}
	expiryRule   = burstRule{least: 100, by: []measure{byCalls}, addsUp: true}
	refusalRule  = burstRule{least: 10, by: []measure{byRefused}, addsUp: true}
	failureRule  = burstRule{least: 20, by: []measure{byErrors}, addsUp: true}
	loadRule     = burstRule{least: 1000, by: []measure{byCalls, byBytes}} // calls, or units of bytesPerCall
	latencyRule  = burstRule{least: 0.5}                                   // seconds
)

// bytesPerCall are as much load as a call.
const bytesPerCall = 2000

// The least rises.
const (
	minWatchesRise = 1000
	minLiveRise    = 4e6
)

// rise finds levels that are half as high again as the mark: the lowest level since the last such rise.
type rise struct {
	mark int64
	at   time.Time
}

// observe takes a level. If that is a rise, it returns the previous mark.
func (r *rise) observe(level, least int64) (from rise, risen bool) {
	from = *r
	risen = !r.at.IsZero() && level-r.mark >= max(least, r.mark/2)
	if risen || r.at.IsZero() || level <= r.mark {
		*r = rise{level, time.Now()}
	}
	return from, risen
}

// inspect reports what stands out in a period of a member.
func (d *detector) inspect(to *Record, p *holdfastpb.Period, counts exactCounts) {
	member, sink := to.name, event.Sink(to.Report)
	var clients, expiries []*row
	for _, r := range p.Clients {
		if r.Method == leaseExpiry {
			expiries = append(expiries, r)
		} else {
			clients = append(clients, r)
		}
	}
	expired := float64(byCalls.total(expiries))
	d.deleted.inspect(to, p, counts.deletions, clients)
	if r := d.expired.observe(expiryRule, p, expired, expiries); r != nil {
		keys := ""
		if most := heaviest(r.rows, byCalls); len(most.Key) > 0 {
			keys = ", with keys such as " + DescribeKeys(most)
		}
		to.update(r.episode(event.Expiries, member, "%.0f leases expired within %s%s", r.total, r.length(), keys))
	}
	if r := d.refused.observe(refusalRule, p, float64(byRefused.total(clients)), clients); r != nil {
		to.update(r.episode(event.Refused, member,
			"%s refused %.0f calls within %s at a limit of space, memory, size or rate%s",
			member, r.total, r.length(), blame(r.rows, byRefused)))
	}
	d.inspectFailures(to, p, counts.failures)
	d.inspectLoad(to, p, clients)
	latency := max(p.Point.ReadP99, p.Point.WriteP99, p.Point.SyncP99, p.Point.PeerP99)
	if r := d.latency.observe(latencyRule, p, latency, nil); r != nil {
		if latency == r.peak {
			d.slowest = describeLatency(p.Point, clients, to.disturbed(p))
		}
		to.update(r.episode(event.Slow, member, "%s was slow for up to %s: %s", member, r.length(), d.slowest))
	}
	if from, risen := d.watches.observe(p.Point.Watchers, minWatchesRise); risen {
		sink.Report(event.Watches, "the watches on %s grew from %d to %d within %v%s",
			member, from.mark, p.Point.Watchers, time.Since(from.at).Round(time.Second), blame(clients, byWatches))
	}
	d.inspectGrowth(member, p, clients, sink)
}

// inspectLoad reports a burst of calls or of traffic.
func (d *detector) inspectLoad(to *Record, p *holdfastpb.Period, clients []*row) {
	r := d.load.observe(loadRule, p, float64(max(byCalls.total(clients), byBytes.total(clients)/bytesPerCall)), clients)
	if r == nil {
		return
	}
	calls, bytes, by := byCalls.total(r.rows), byBytes.total(r.rows), byCalls
	if bytes/bytesPerCall > calls {
		by = byBytes
	}
	to.update(r.episode(event.Load, to.name, "the load on %s rose to %s and %s within %s%s",
		to.name, shell.Count(int64(calls+0.5), "call"), shell.Size(int64(bytes)), r.length(), blame(r.rows, by)))
}

// inspectGrowth reports a rise of the live data. All members see it, but each knows only its own clients. So only
// those report it whose clients have added a tenth of it, and each blames its clients only for their part.
func (d *detector) inspectGrowth(member string, p *holdfastpb.Period, clients []*row, sink event.Sink) {
	live := p.Point.Live
	if d.live.at.IsZero() { // the first period may already have a part of a rise
		d.live = rise{max(live-int64(byAdded.total(clients)), 0), time.UnixMilli(p.Start)}
	}
	writers := slices.DeleteFunc(slices.Clone(clients), func(r *row) bool { return r.AddedBytes <= 0 })
	if len(writers) > 0 {
		d.writers = fold(append(d.writers, writers...), []measure{byAdded}, storedShare)
	}
	from, risen := d.live.observe(live, minLiveRise)
	if added := int64(byAdded.total(d.writers)); risen && added >= (live-from.mark)/10 {
		sink.Report(event.Growth, "the live data grew from %s to %s within %v; clients of %s added %s%s",
			shell.Size(from.mark), shell.Size(live), time.Since(from.at).Round(time.Second),
			member, shell.Size(added), blame(d.writers, byAdded))
	}
	if d.live.mark == live {
		d.writers = nil
	}
}

// describeLatency says what was slow. The clients that waited for the disk, the network or a leader are not to blame.
func describeLatency(p *holdfastpb.Point, clients []*row, disturbed bool) string {
	calls := max(p.ReadP99, p.WriteP99)
	switch {
	case p.SyncP99 >= max(calls/2, p.PeerP99):
		return fmt.Sprintf("its disk took up to %.1f s to sync the log (p99)", p.SyncP99)
	case p.PeerP99 >= calls/2:
		return fmt.Sprintf("round trips to a peer took up to %.1f s (p99)", p.PeerP99)
	}
	kind := "reads"
	if p.WriteP99 > p.ReadP99 {
		kind = "writes"
	}
	text := fmt.Sprintf("%s took %.1f s (p99)", kind, calls)
	if disturbed {
		return text + ", during an election or a fault of a member or a link"
	}
	if most := heaviest(clients, bySeconds); most != nil && most.Errors < most.Calls/2 {
		text += "; most time went to " + describeClient(most)
	}
	return text
}

// heaviest returns the narrowest group of rows that has more than half of a measure, or nil if there are none.
func heaviest(rows []*row, by measure) *row {
	rows = slices.DeleteFunc(slices.Clone(rows), func(r *row) bool { return *by.of(r) <= 0 })
	if len(rows) == 0 {
		return nil
	}
	return fold(rows, []measure{{of: by.of}}, 0.51)[0]
}

// blame returns the end of a sentence that names who has most of a measure.
func blame(rows []*row, by measure) string {
	if most := heaviest(rows, by); most != nil {
		return ", mostly " + describeClient(most)
	}
	return ""
}

// describeClient returns a text such as "List of /pods/* by user alice at 10.0.0.7".
func describeClient(r *row) string {
	text := cmp.Or(r.Method, "calls")
	if keys := DescribeKeys(r); keys != "" {
		text += " of " + keys
	}
	switch {
	case r.SeveralUsers:
		return text + " by several users" + at(r.Address)
	case r.SeveralAddresses && r.User == "":
		return text + " by several clients"
	case r.SeveralAddresses:
		return text + " by " + DescribeCaller(r.User, "several addresses")
	}
	return text + " by " + DescribeCaller(r.User, r.Address)
}

// DescribeCaller returns a text such as "user alice at 10.0.0.7". Both arguments may be empty.
func DescribeCaller(user, address string) string {
	if user == "" {
		return "a client" + at(address)
	}
	return "user " + user + at(address)
}

func at(address string) string {
	if address == "" {
		return ""
	}
	return " at " + address
}

// DescribeKeys returns the key of a row, or its prefix with an asterisk.
func DescribeKeys(r *holdfastpb.ClientLoad) string {
	if r.Below {
		return shell.Text(r.Key) + "*"
	}
	return shell.Text(r.Key)
}
