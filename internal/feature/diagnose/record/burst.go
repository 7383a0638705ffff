package record

import (
	"fmt"
	"slices"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/event"
)

// A burstRule says which amounts of successive periods are a burst.
type burstRule struct {
	least float64
	by    []measure // of the clients that are kept for the blame
	// addsUp means that least applies to the total of the burst, and not to a single period.
	addsUp bool
	// pause is set if no amount is ever usual. The burst then goes on across pauses of this length. If it lasts
	// longer than that, a quarter of least is enough.
	pause time.Duration
}

// averagedPeriods is about how many periods make the average.
const averagedPeriods = 30

// becomesUsual is the length after which the amounts of a burst are the new average.
const becomesUsual = time.Hour

// burst finds amounts that are four times the average of the last minutes, and follows them while they are twice that.
type burst struct {
	average float64
	periods int
	run     *run // nil while the amounts are usual
}

// A run is successive periods that stand out. It is a burst once it is large enough.
type run struct {
	start, until int64
	total, peak  float64
	rows         []*row
	large, over  bool
	usual        bool // the member has not seen anything else, so its amounts go into the average
}

// observe takes the amount of a period, and the rows of the clients that have caused it. It returns the burst that has
// begun, goes on or has ended with it, or nil.
func (b *burst) observe(rule burstRule, p *holdfastpb.Period, amount float64, rows []*row) *run {
	r := b.run
	switch {
	case r == nil && amount > 4*b.average && (rule.addsUp || amount >= rule.least):
		r = &run{start: p.Start, usual: b.periods == 0}
		r.add(rule, p, amount, rows)
	case r == nil:
	case amount > 2*b.average && (rule.addsUp || amount >= rule.least/2):
		r.add(rule, p, amount, rows)
		// The rest of a large burst may be a trickle, which would otherwise keep it open.
		r.over = rule.pause == 0 && amount < r.peak/100
	default:
		r.over = p.Point.Time-r.until >= rule.pause.Milliseconds()
	}
	b.periods = min(b.periods+1, averagedPeriods)
	switch {
	case rule.pause > 0:
	case r == nil || !r.large || r.usual:
		// The small beginning of a run must not make its next periods look usual at a member that has just started.
		weight := float64(b.periods)
		if r != nil && !r.usual {
			weight = averagedPeriods
		}
		b.average += (amount - b.average) / weight
	case r.until-r.start >= becomesUsual.Milliseconds():
		b.average, r.over = amount, true
	}
	if b.run = r; r != nil && r.over {
		b.run = nil
	}
	if r == nil || !r.large {
		return nil
	}
	return r
}

func (r *run) add(rule burstRule, p *holdfastpb.Period, amount float64, rows []*row) {
	r.until, r.total, r.peak = p.Point.Time, r.total+amount, max(r.peak, amount)
	lasting := rule.pause > 0 && r.until-r.start > rule.pause.Milliseconds()
	r.large = r.total >= rule.least || lasting && r.total >= rule.least/4
	for _, one := range rows {
		if slices.ContainsFunc(rule.by, func(m measure) bool { return *m.of(one) > 0 }) {
			r.rows = append(r.rows, one)
		}
	}
	r.rows = fold(r.rows, rule.by, storedShare)
}

func (r *run) length() string { return lengthOf(r.start, r.until) }

// episode returns the current version of the burst's event.
func (r *run) episode(kind event.Kind, subject, format string, args ...any) *recorded {
	return &recorded{Time: r.start, Until: r.until, Lasts: !r.over, Kind: string(kind), Subject: subject,
		Amount: int64(r.total), Text: fmt.Sprintf(format, args...)}
}
