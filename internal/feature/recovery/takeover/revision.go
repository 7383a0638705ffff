package takeover

import (
	"fmt"
	"time"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
)

// A survivor may die after its recovery, before anybody has copied it. The next survivor then knows nothing of the
// revisions that clients have seen there. Only the wall clock is common to both, so it gives the new revision (K3).

const (
	// revisionsPerSecond is the pace of that clock. A recovered cluster must make fewer revisions on average.
	revisionsPerSecond = 50_000
	// revisionEpoch is 2025-01-01 in Unix time. So revisions stay below 10^14 until 2088. Some JSON clients, such as
	// those in Lua, print only 14 digits.
	revisionEpoch = 1_735_689_600
	// lastYear is the last one in which the clock is plausible. A clock that is far ahead raises the revision for good.
	lastYear = 2087
)

// newRevision returns the revision at which the recovered cluster continues.
func (f *Facts) newRevision() ident.Revision {
	from := f.Applied.Revision
	byCopies := from + ident.Revision(archive.BumpAbove(from, f.Archived))
	if f.Now.Unix() < revisionEpoch {
		return byCopies
	}
	byClock := (f.Now.UnixMilli() - revisionEpoch*1000) * (revisionsPerSecond / 1000)
	// For some hours after a recovery, byCopies would be the greater one, and the same at each survivor. A billion for
	// each recovery of this history keeps the clock ahead of it.
	byClock += int64(len(f.Directory.Recoveries)) * archive.DefaultRevisionBump
	return max(byCopies, ident.Revision(byClock))
}

// warnOfClock returns a sentence if the clock cannot be right, or "".
func (f *Facts) warnOfClock() string {
	if f.Now.Unix() >= revisionEpoch && f.Now.UTC().Year() <= lastYear {
		return ""
	}
	return fmt.Sprintf("The clock of this machine shows %s, and the new revision is derived from it. "+
		"If that is wrong, set the clock and run the command again.", f.Now.UTC().Format(time.DateOnly))
}
