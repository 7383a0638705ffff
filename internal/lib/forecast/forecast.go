// Package forecast predicts when a resource, such as disk space, runs out.
//
// Free space rises and falls with every compaction, and one large file takes much of it at once. Neither is a trend.
// So a forecast compares the lowest values of three periods in a row, and believes the smaller of the two drops. It
// looks at most twelve periods ahead. Short periods find a fast leak, and long ones a slow leak.
package forecast

import (
	"slices"
	"time"
)

// Horizon is how far a forecast looks ahead.
const Horizon = periodsAhead * longestPeriod * time.Minute

const (
	periodsAhead  = 12
	longestPeriod = 120 // minutes
)

var periods = []int{1, 10, longestPeriod} // minutes

// Series has the recent amounts that were left of a resource. The zero value is ready. One goroutine may use it.
type Series struct {
	lowest []int64       // of each minute, oldest first; the last minute is incomplete
	began  time.Duration // the last minute
	latest int64
}

// Add records what is left at a monotonic time. The caller calls it at least every few seconds.
func (s *Series) Add(now time.Duration, left int64) {
	s.latest = left
	if last := len(s.lowest) - 1; last >= 0 && now-s.began < time.Minute {
		s.lowest[last] = min(s.lowest[last], left)
		return
	}
	s.began = now
	s.lowest = append(s.lowest[max(0, len(s.lowest)-3*longestPeriod):], left)
}

// TimeLeft returns the time until nothing is left. It returns Horizon if no end is in sight.
func (s *Series) TimeLeft() time.Duration {
	soonest, end := Horizon, len(s.lowest)-1
	for _, minutes := range periods {
		if end < 3*minutes {
			break
		}
		lowestOf := func(age int) int64 { return slices.Min(s.lowest[end-(age+1)*minutes : end-age*minutes]) }
		drop := min(lowestOf(2)-lowestOf(1), lowestOf(1)-lowestOf(0))
		if drop <= 0 {
			continue
		}
		if ahead := float64(max(0, s.latest)) / float64(drop); ahead < periodsAhead {
			soonest = min(soonest, time.Duration(ahead*float64(minutes)*float64(time.Minute)))
		}
	}
	return soonest
}
