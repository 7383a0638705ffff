package archive

import (
	"testing"
	"time"

	"holdfast/internal/lib/ident"
)

// The bump is whole billions, and leads ten to eleven billion above the clock or the restored revision.
func TestBumpAboveClock(t *testing.T) {
	now := time.Date(2027, 1, 4, 1, 2, 3, 0, time.UTC)
	clock, _ := ClockRevision(now)
	for _, restored := range []ident.Revision{1, 1_000_000_007, clock - 1, clock, 3 * clock} {
		bump, ok := BumpAboveClock(restored, now)
		lead := int64(restored) + bump - int64(max(clock, restored))
		if !ok || bump%DefaultRevisionBump != 0 || lead < 10e9 || lead >= 11e9 {
			t.Errorf("revision %d is raised by %d, which leads by %d", restored, bump, lead)
		}
	}
	for _, year := range []int{1970, 2024, 2088} {
		if _, ok := BumpAboveClock(1, now.AddDate(year-2027, 0, 0)); ok {
			t.Errorf("a clock in the year %d counts", year)
		}
	}
}
