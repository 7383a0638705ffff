package record

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"holdfast/internal/holdfastpb"
)

// Points returns the points of the last hour after a time, one for each Interval, as far as they can be read.
func (r *Record) Points(ctx context.Context, after time.Time) (points []*holdfastpb.Point) {
	since := max(after.UnixMilli(), time.Now().Add(-time.Hour).UnixMilli())
	_ = r.recent.scan(ctx, r.folder(), since, math.MaxInt64, func(f frame) { // Browse.Figures cannot report a gap
		if p := decodePeriod(f, false); p != nil && f.time() > since {
			points = append(points, p.Point)
		}
	})
	return points
}

// eachPeriod calls visit for periods that together cover the time of q once. It prefers the short periods, where all
// those of a minute still exist.
func (r *Record) eachPeriod(ctx context.Context, q *holdfastpb.LoadRequest, visit func(*holdfastpb.Period)) error {
	since, until := q.Since-minuteMillis, q.Until+minuteMillis // a frame has the time of its period's end
	withClients := q.Points == 0
	visitIfWanted := func(p *holdfastpb.Period) {
		if p.Point.Time > q.Since && p.Start < q.Until {
			visit(p)
		}
	}
	short := map[int64][]*holdfastpb.Period{} // by the end of their minute
	shortErr := r.recent.scan(ctx, r.folder(), since, until, func(f frame) {
		if p := decodePeriod(f, withClients); p != nil {
			end := roundUp(f.time(), minuteMillis)
			short[end] = append(short[end], p)
		}
	})
	minutesErr := r.minutes.scan(ctx, r.folder(), q.Since, until, func(f frame) {
		minute := decodePeriod(f, withClients)
		if minute == nil {
			return
		}
		// A restart splits a minute in two, so not all short periods of the minute need to be parts of this one.
		isPart := func(p *holdfastpb.Period) bool { return minute.Start < p.Point.Time && p.Point.Time <= f.time() }
		end, missing := roundUp(f.time(), minuteMillis), minute.Seconds
		for _, p := range short[end] {
			if isPart(p) {
				missing -= p.Seconds
			}
		}
		if missing > 0.001 {
			short[end] = slices.DeleteFunc(short[end], isPart)
			visitIfWanted(minute)
		}
	})
	for _, end := range slices.Sorted(maps.Keys(short)) {
		for _, p := range short[end] {
			visitIfWanted(p)
		}
	}
	return cmp.Or(shortErr, minutesErr)
}

// stepOf returns the time between the points of a response. Only the last hour is sure to have short periods.
func stepOf(q *holdfastpb.LoadRequest) int64 {
	step := max((q.Until-q.Since)/q.Points, 1)
	if step <= intervalMillis && time.Since(time.UnixMilli(q.Since)) < time.Hour+time.Minute {
		return intervalMillis
	}
	return roundUp(step, minuteMillis)
}

// While a long period is added up, its rows are folded whenever there are more than maxRows.
const (
	maxRows   = 8192
	fineShare = 0.002
)

// Load returns this member's part of the response to q, as the input of MergeLoad. q has an Until and a Limit.
func (r *Record) Load(ctx context.Context, q *holdfastpb.LoadRequest) *holdfastpb.LoadResponse {
	if q.Points > 0 {
		return r.loadPoints(ctx, q)
	}
	var total *holdfastpb.Period
	err := r.eachPeriod(ctx, q, func(p *holdfastpb.Period) {
		p.Clients = slices.DeleteFunc(p.Clients, func(c *row) bool { return !bytes.HasPrefix(c.Key, q.Prefix) })
		if total = mergePeriods(total, p); len(total.Clients) > maxRows {
			total.Clients = fold(total.Clients, measures, fineShare)
		}
	})
	out := &holdfastpb.LoadResponse{Members: []*holdfastpb.MemberRecord{{Name: r.name, Total: total}},
		Gaps: r.gaps(err)}
	if total == nil {
		return out
	}
	out.Since, out.Until = total.Start, total.Point.Time
	out.Clients, out.Slowest = fold(total.Clients, measures, fineShare), slowest(total.Slowest, int(q.Limit))
	total.Clients, total.Slowest = nil, nil
	for _, call := range out.Slowest {
		call.Member = r.name
	}
	return out
}

// loadPoints is Load for graphs.
func (r *Record) loadPoints(ctx context.Context, q *holdfastpb.LoadRequest) *holdfastpb.LoadResponse {
	member := &holdfastpb.MemberRecord{Name: r.name}
	out := &holdfastpb.LoadResponse{Step: stepOf(q), Members: []*holdfastpb.MemberRecord{member}}
	steps := map[int64]*holdfastpb.Period{}
	out.Gaps = r.gaps(r.eachPeriod(ctx, q, func(p *holdfastpb.Period) {
		end := roundUp(p.Point.Time, out.Step)
		steps[end] = mergePeriods(steps[end], p)
	}))
	for _, end := range slices.Sorted(maps.Keys(steps)) {
		p := steps[end]
		out.Since, out.Until = cmp.Or(out.Since, p.Start), p.Point.Time
		p.Point.Time = end
		member.Points = append(member.Points, p.Point)
	}
	return out
}

// MergeLoad merges the results of Record.Load of several members. It folds the clients into at most limit rows.
func MergeLoad(parts []*holdfastpb.LoadResponse, limit int) *holdfastpb.LoadResponse {
	out := &holdfastpb.LoadResponse{}
	for _, part := range parts {
		if part.Until != 0 {
			out.Since, out.Until = min(cmp.Or(out.Since, part.Since), part.Since), max(out.Until, part.Until)
		}
		out.Step = max(out.Step, part.Step)
		out.Members, out.Gaps = append(out.Members, part.Members...), append(out.Gaps, part.Gaps...)
		out.Clients, out.Slowest = append(out.Clients, part.Clients...), append(out.Slowest, part.Slowest...)
	}
	out.Clients = foldUntil(out.Clients, 0.2/float32(limit), func(rows []*row) bool { return len(rows) <= limit })
	out.Slowest = slowest(out.Slowest, limit)
	return out
}
