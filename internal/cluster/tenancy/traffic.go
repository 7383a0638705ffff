package tenancy

import (
	"math"
	"time"
)

// traffic is a token bucket for the bytes that were put under a prefix. Its times are cluster time. So a member that
// replays its log or catches up debits each put at the time of its entry, and finds the same debt as the others.
type traffic struct {
	at     time.Duration
	debt   float64 // bytes beyond the rate
	recent float64 // bytes, each of which fades within about averageTime
}

// averageTime is the time over which Status.RecentRate is averaged.
const averageTime = time.Minute

// debtAt returns the debt at a later time. Without a rate there is none.
func (t traffic) debtAt(now time.Duration, rate int64) float64 {
	if rate == 0 {
		return 0
	}
	return max(0, t.debt-float64(rate)*max(0, now-t.at).Seconds())
}

// advanced returns t at a later time. An earlier one changes nothing.
func (t traffic) advanced(now time.Duration, rate int64) traffic {
	if now <= t.at {
		return t
	}
	return traffic{now, t.debtAt(now, rate), t.recent * math.Exp(-float64(now-t.at)/float64(averageTime))}
}

// add debits a put.
func (t *traffic) add(now time.Duration, rate, bytes int64) {
	*t = t.advanced(now, rate)
	t.recent += float64(bytes)
	if rate > 0 {
		t.debt += float64(bytes)
	}
}
