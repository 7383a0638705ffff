package takeover

import (
	"time"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
)

// A survivor may die after its recovery, before anybody has copied it. So the new revision follows from
// archive.ClockRevision, which the next survivor knows too (K3).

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
	byClock, plausible := archive.ClockRevision(now)
	if !plausible {
		return 0
	}
	// For some hours after a recovery, revisionByCopies would be the greater one, and the same at each survivor. A
	// billion for each recovery of this history keeps the clock ahead of it.
	return byClock + ident.Revision(len(l.Recoveries))*archive.DefaultRevisionBump
}

// RevisionAtStart returns the revision for the start that begins a planned recovery of the history l. Another survivor
// may have served since the plan was made.
func RevisionAtStart(planned ident.Revision, now time.Time, l ident.Lineage) ident.Revision {
	return max(planned, revisionByClock(now, l))
}

// warnOfClock returns a sentence if the clock cannot keep this recovery from the revisions of another one, or "".
func (f *Facts) warnOfClock() string {
	const risk = "If another survivor was recovered before and is lost, restart all clients that watch: " +
		"they could miss changes without an error."
	switch _, plausible := archive.ClockRevision(f.Now); {
	case !plausible:
		return "The clock of this machine cannot be right, so the new revision does not follow from it. " +
			"Set the clock, and run the command again. " + risk
	case f.revisionByCopies() > revisionByClock(f.Now, f.Directory.Lineage):
		return "The revisions of this cluster are ahead of the clock, so every survivor gets the same new revision. " +
			risk
	}
	return ""
}
