package record

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
	"holdfast/internal/lib/shell"
)

// detector reports the periods that stand out, so that the events say where to look. It has two rules: burst for
// amounts in a period, and rise for levels. No decision of the member depends on it.
type detector struct {
	deleted, expired, refused, calls, bytes, latency burst

	failed map[string]*burst // by reason

	watches, live rise
	writers       []*row // that have added bytes since live's mark
}

// The least amounts in a period that make a burst, and the least rises.
const (
	minDeleted     = 500
	minExpired     = 100
	minRefused     = 10
	minFailed      = 20
	minCalls       = 10_000
	minBytes       = 20e6
	minLatency     = 0.5 // seconds
	minWatchesRise = 1000
	minLiveRise    = 4e6
)

// burst finds amounts that are four times the average of the last minutes.
type burst struct {
	average float64
	periods int
	active  bool // the last amount was one
}

// begins takes the amount of a period, and reports whether a burst begins with it.
func (b *burst) begins(amount, least float64) bool {
	wasActive := b.active
	b.active = amount >= least && amount > 4*b.average
	b.periods = min(b.periods+1, 30)
	b.average += (amount - b.average) / float64(b.periods)
	return b.active && !wasActive
}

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
func (d *detector) inspect(member string, p *holdfastpb.Period, failed failures, sink event.Sink) {
	var clients, expiries []*row
	for _, r := range p.Clients {
		if r.Method == leaseExpiry {
			expiries = append(expiries, r)
		} else {
			clients = append(clients, r)
		}
	}
	seconds := max(p.Seconds, 1)

	// Each period of these two bursts is reported, so that the numbers add up to what was lost.
	deleted, expired := float64(byDeleted.total(clients)), float64(byCalls.total(expiries))
	if d.deleted.begins(deleted, minDeleted); d.deleted.active {
		sink.Report(event.Deletions, "%.0f keys were deleted through %s within %.0f s%s",
			deleted, member, seconds, blame(clients, byDeleted))
	}
	if d.expired.begins(expired, minExpired); d.expired.active {
		keys := ""
		if most := heaviest(expiries, byCalls); len(most.Key) > 0 {
			keys = ", with keys such as " + DescribeKeys(most)
		}
		sink.Report(event.Expiries, "%.0f leases expired within %.0f s%s", expired, seconds, keys)
	}

	if refused := float64(byRefused.total(clients)); d.refused.begins(refused, minRefused) {
		sink.Report(event.Refused, "%s refused %.0f calls within %.0f s at a limit of space, memory or size%s",
			member, refused, seconds, blame(clients, byRefused))
	}
	d.inspectFailures(member, seconds, failed, sink)
	calls, bytes := float64(byCalls.total(clients)), float64(byBytes.total(clients))
	manyCalls, manyBytes := d.calls.begins(calls, minCalls), d.bytes.begins(bytes, minBytes)
	if by := byCalls; manyCalls || manyBytes {
		if manyBytes {
			by = byBytes
		}
		sink.Report(event.Load, "the load on %s rose to %s and %s within %.0f s%s",
			member, shell.Count(int64(calls+0.5), "call"), shell.Size(int64(bytes)), seconds, blame(clients, by))
	}
	if at := p.Point; d.latency.begins(max(at.ReadP99, at.WriteP99, at.SyncP99, at.PeerP99), minLatency) {
		sink.Report(event.Slow, "%s was slow: %s", member, describeLatency(at, clients))
	}
	if from, risen := d.watches.observe(p.Point.Watchers, minWatchesRise); risen {
		sink.Report(event.Watches, "the watches on %s grew from %d to %d within %v%s",
			member, from.mark, p.Point.Watchers, time.Since(from.at).Round(time.Second), blame(clients, byWatches))
	}
	d.inspectGrowth(member, p, clients, sink)
}

// inspectFailures reports bursts of failed calls. Each reason has its own average, so that a client that fails all day
// neither hides another error nor gets the blame for it.
func (d *detector) inspectFailures(member string, seconds float64, failed failures, sink event.Sink) {
	if d.failed == nil {
		d.failed = map[string]*burst{}
	}
	for reason := range failed {
		if d.failed[reason] == nil {
			d.failed[reason] = &burst{periods: d.calls.periods} // the earlier periods had none
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(d.failed)) {
		calls := failed[reason]
		if count := float64(byErrors.total(calls)); d.failed[reason].begins(count, minFailed) {
			sink.Report(event.Errors, "%.0f calls failed on %s within %.0f s%s; the error was %q",
				count, member, seconds, blame(calls, byErrors), reason)
		}
	}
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

// describeLatency says what was slow. If the disk or the network was, the clients that waited are not to blame.
func describeLatency(p *holdfastpb.Point, clients []*row) string {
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
	if most := heaviest(clients, bySeconds); most != nil {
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
