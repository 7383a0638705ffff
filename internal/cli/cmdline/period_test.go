package cmdline

import (
	"testing"
	"time"
)

// A period may end later today, but never before it begins.
func TestPeriodAroundNow(t *testing.T) {
	now := time.Date(2026, 1, 31, 3, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		since, until string
		length       time.Duration // 0 if it is refused
	}{
		{"02:00Z", "04:00Z", 2 * time.Hour},
		{"22:00Z", "23:00Z", time.Hour},
		{"23:00Z", "01:00Z", 2 * time.Hour},
		{"", "04:00Z", time.Minute},
		{"02:00Z", "01:00Z", 0},
		{"23:00Z", "22:00Z", 23 * time.Hour},
		{"1h", "2h", 0},
		{"1h", "yesterday 04:00Z", 0},
	} {
		start, end, err := ParsePeriod(c.since, c.until, time.Minute, now)
		if end-start != c.length.Milliseconds() || (err != nil) != (c.length == 0) {
			t.Errorf("%+v: %d ms, %v", c, end-start, err)
		}
	}
}
