package archive

import (
	"time"

	"holdfast/internal/lib/ident"
)

// A history may be lost before anybody has copied it. The next one then knows nothing of the revisions that clients
// have seen there. Only the wall clock is common to both, so "holdfast recover" takes its revision from the clock. So
// does a restore of backups or of a snapshot into one member. Any other restore that follows these must lead above that.

const (
	// RevisionsPerSecond is the pace of that clock. A recovered cluster must make fewer revisions on average.
	RevisionsPerSecond = 50_000
	// revisionEpoch is 2025-01-01 in Unix time. So revisions stay below 10^14 until 2088. Some JSON clients, such as
	// those in Lua, print only 14 digits.
	revisionEpoch = 1_735_689_600
	// lastYear is the last one in which the clock is plausible.
	lastYear = 2087
	// clockMargin covers the billion that a recovery adds for each earlier one, and clocks that differ by hours.
	clockMargin = 10 * DefaultRevisionBump
)

// ClockRevision returns the clock's revision at some time. ok is false for a clock that cannot be right. Such a clock
// must not be used, because nothing lowers a revision again.
func ClockRevision(now time.Time) (_ ident.Revision, ok bool) {
	if now.Unix() < revisionEpoch || now.UTC().Year() > lastYear {
		return 0, false
	}
	return ident.Revision((now.UnixMilli() - revisionEpoch*1000) * (RevisionsPerSecond / 1000)), true
}

// BumpForAge returns the least bump for a state that was saved at some time. It grows at the pace of the clock. So each
// restore of that state begins above the one before, even if its revisions are ahead of ClockRevision. A time that
// cannot be right counts as now.
func BumpForAge(saved, now time.Time) int64 {
	then, plausible := ClockRevision(saved)
	if clock, _ := ClockRevision(now); plausible && clock > then {
		return DefaultRevisionBump + int64(clock-then)
	}
	return DefaultRevisionBump
}

// BumpAboveClock returns the multiple of DefaultRevisionBump that raises a restored revision above those of any cluster
// that was recovered up to now. If the restored revision is ahead of the clock, the margin counts from that revision.
// ok is that of ClockRevision.
func BumpAboveClock(restored ident.Revision, now time.Time) (bump int64, ok bool) {
	clock, ok := ClockRevision(now)
	distance := int64(max(clock-restored, 0)) + clockMargin
	return (distance + DefaultRevisionBump - 1) / DefaultRevisionBump * DefaultRevisionBump, ok
}
