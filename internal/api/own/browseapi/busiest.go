package browseapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"holdfast/internal/api/callstats"
	"holdfast/internal/feature/diagnose/keyspace"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/command"
)

// defaultBusiest is how many names each list of Busiest has, unless the request says otherwise.
const defaultBusiest = 20

// Busiest serves Browse.Busiest: the keys and prefixes most often written and read in the last minutes, and each
// member's load. Writes come from the store's history, reads from all members. Only root sees the slowest calls.
func (b *Service) Busiest(ctx context.Context, r *holdfastpb.BusiestRequest) (*holdfastpb.BusiestResponse, error) {
	limit, err := limitOrDefault(r.Limit, defaultBusiest)
	if err != nil {
		return nil, err
	}
	reports, err := b.clusterActivity(ctx)
	if err != nil {
		return nil, err
	}
	response := &holdfastpb.BusiestResponse{}
	err = b.read(ctx, "list of the busiest keys", readPoint{serializable: true}, func(q *browseCall, _ func()) error {
		since, revision := b.host.Stats.WindowStart()
		written, historyStart, err := q.Written(q.ctx, r.Prefix, revision)
		if err != nil {
			return err
		}
		if historyStart > revision { // a compaction has deleted what was before
			if since, _ = b.times.MadeAt(historyStart); since.IsZero() {
				since = time.Now()
			}
		}
		response.WrittenSeconds = max(time.Since(since).Seconds(), 1)
		response.Written = busyOf(written.Busiest(r.Delimiter, limit), response.WrittenSeconds)

		// Members report their reads for different periods. Scale them to a common one before adding them.
		const commonPeriod = 1e6 // seconds; long, so that rounding to whole counts loses nothing
		read := q.Traffic(r.Prefix)
		for _, m := range reports {
			for _, one := range m.Reads {
				read.Add(command.NewInterval(one.Key, one.End), int64(float64(one.Times)*commonPeriod/m.Seconds))
			}
			response.ReadSeconds = max(response.ReadSeconds, m.Seconds)
			response.Members = append(response.Members, loadOf(m))
		}
		response.Read = busyOf(read.Busiest(r.Delimiter, limit), commonPeriod)
		if q.who.Users.AllowAdmin(q.who.ID) == nil {
			response.Slowest = slowestOf(reports, limit)
		}
		response.Header = q.header()
		return q.reauthorise()
	})
	return response, err
}

// busyOf converts counts over a period of seconds to rates.
func busyOf(list []keyspace.Busy, seconds float64) []*holdfastpb.Busy {
	busy := make([]*holdfastpb.Busy, len(list))
	for i, b := range list {
		busy[i] = &holdfastpb.Busy{Name: b.Name, Below: b.IsPrefix, Rate: float64(b.Times) / seconds}
	}
	return busy
}

// loadOf returns a member's latest statistics, or why it has not reported any.
func loadOf(m memberActivity) *holdfastpb.MemberLoad {
	l := &holdfastpb.MemberLoad{Id: uint64(m.ID), Name: m.Name, Silent: m.problem}
	if m.Now != nil {
		l.Now = callstats.PointOf(m.Now)
	}
	return l
}

// slowestOf returns the slowest calls of all members.
func slowestOf(all []memberActivity, limit int) []*holdfastpb.SlowCall {
	var calls []*holdfastpb.SlowCall
	for _, m := range all {
		for _, c := range m.Slowest {
			calls = append(calls, callstats.SlowCallOf(c, m.Name))
		}
	}
	slices.SortStableFunc(calls, func(a, b *holdfastpb.SlowCall) int { return cmp.Compare(b.Seconds, a.Seconds) })
	return calls[:min(len(calls), limit)]
}

// Figures serves Browse.Figures: this member's request rates, latencies and resource use in the last hour, after
// r.After.
func (b *Service) Figures(ctx context.Context, r *holdfastpb.FiguresRequest) (*holdfastpb.FiguresResponse, error) {
	return &holdfastpb.FiguresResponse{
		Header:  b.host.CurrentHeader(),
		Seconds: record.Interval.Seconds(),
		Points:  b.host.Record.Points(ctx, time.UnixMilli(r.After)),
	}, nil
}
