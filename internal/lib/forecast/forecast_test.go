package forecast

import (
	"testing"
	"time"
)

// A leak is announced in time and with about the right time left, also under the ups and downs of compactions.
func TestLeaks(t *testing.T) {
	for lasts, notice := range map[time.Duration]time.Duration{
		10 * time.Minute: 3 * time.Minute, 3 * time.Hour: 100 * time.Minute, 72 * time.Hour: 22 * time.Hour,
	} {
		var s Series
		now := time.Duration(0)
		for ; s.TimeLeft() == Horizon && now < lasts; now += 5 * time.Second {
			s.Add(now, int64(lasts-now-now%(5*time.Minute)/10))
		}
		if left := lasts - now; left < notice || (s.TimeLeft()-left).Abs() > left/5 {
			t.Errorf("a leak of %v: the first warning says %v, when %v are left", lasts, s.TimeLeft(), left)
		}
	}
}

// Neither compactions nor one large file cause a warning, and the memory is bounded.
func TestNoTrend(t *testing.T) {
	for name, left := range map[string]func(minute int64) int64{
		"hourly compactions": func(minute int64) int64 { return 200 - minute%60 },
		"one large file":     func(minute int64) int64 { return 1000 - 990*min(minute/500, 1) },
	} {
		var s Series
		for minute := range int64(2000) {
			s.Add(time.Duration(minute)*time.Minute, left(minute))
			if s.TimeLeft() != Horizon || len(s.lowest) > 3*longestPeriod+1 {
				t.Fatalf("%s, minute %d: %v are left, with %d values", name, minute, s.TimeLeft(), len(s.lowest))
			}
		}
	}
}
