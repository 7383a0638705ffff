package takeover

import (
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
	// lastYear is the last one in which the clock is plausible.
	lastYear = 2087
)

// newRevision returns the revision at which the recovered cluster continues.
func (f *Facts) newRevision() ident.Revision {
	return max(f.revisionByCopies(), revisionByClock(f.Now, f.Directory.Lineage))
}

func (f *Facts) revisionByCopies() ident.Revision {
	return f.Applied.Revision + ident.Revision(archive.BumpAbove(f.Applied.Revision, f.Archived))
}

// revisionByClock returns the revision for a recovery of a history at some time. It is 0 for a clock that cannot be
// right, because nothing lowers a revision again.
func revisionByClock(now time.Time, l ident.Lineage) ident.Revision {
	if !isPlausible(now) {
		return 0
	}
	byClock := (now.UnixMilli() - revisionEpoch*1000) * (revisionsPerSecond / 1000)
	// For some hours after a recovery, revisionByCopies would be the greater one, and the same at each survivor. A
	// billion for each recovery of this history keeps the clock ahead of it.
	return ident.Revision(byClock + int64(len(l.Recoveries))*archive.DefaultRevisionBump)
}

// RevisionAtStart returns the revision for the start that begins a planned recovery of the history l. Another survivor
// may have served since the plan was made.
func RevisionAtStart(planned ident.Revision, now time.Time, l ident.Lineage) ident.Revision {
	return max(planned, revisionByClock(now, l))
}

func isPlausible(now time.Time) bool {
	return now.Unix() >= revisionEpoch && now.UTC().Year() <= lastYear
}

// warnOfClock returns a sentence if the clock cannot keep this recovery from the revisions of another one, or "".
func (f *Facts) warnOfClock() string {
	const risk = "If another survivor was recovered before and is lost, restart all clients that watch: " +
		"they could miss changes without an error."
	switch {
	case !isPlausible(f.Now):
		return "The clock of this machine cannot be right, so the new revision does not follow from it. " +
			"Set the clock, and run the command again. " + risk
	case f.revisionByCopies() > revisionByClock(f.Now, f.Directory.Lineage):
		return "The revisions of this cluster are ahead of the clock, so every survivor gets the same new revision. " +
			risk
	}
	return ""
}
