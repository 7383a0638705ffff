package follow

import (
	"fmt"
	"slices"
	"time"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/metric"
)

// Status is how far a leader is in following the source. The zero value is that of other members.
type Status struct {
	Leading bool
	Latest  ident.Revision // of the source, when it was last asked
	Behind  int64          // revisions
	Lag     time.Duration  // for how long the source has had a revision that this cluster lacks
	Spooled int64          // revisions that wait here
	Asked   time.Time      // when the source last answered
	Error   string         // why the source does not answer, or ""

	// After a cut-over:
	Stragglers     []*holdfastpb.FollowStraggler // some leases that clients renew at the source
	StragglerCount int
	UsersChanged   bool // at the source

	spooledBytes int64 // of the revisions that wait in files
	broken       bool
	asking       time.Time // since when a question waits for the source; zero if none does
	// ahead are the source's revisions that this cluster lacks, with the times at which they were first seen.
	ahead []revisionSample
}

type revisionSample struct {
	revision ident.Revision
	at       time.Time
}

// Status returns how far this member is.
func (f *Follower) Status() Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.status
	if s.Leading {
		own := f.Node.Applied().Revision
		s.Behind = max(int64(s.Latest-own), 0)
		if i := slices.IndexFunc(s.ahead, func(a revisionSample) bool { return a.revision > own }); i >= 0 {
			s.Lag = time.Since(s.ahead[i].at)
		}
	}
	if waited := time.Since(s.asking); !s.asking.IsZero() && waited > sourcePatience && s.Error == "" {
		s.Leading, s.Error = true, fmt.Sprintf("the source has not answered for %v", waited.Round(time.Second))
	}
	s.ahead = nil
	return s
}

// sourcePatience is how long the source may be silent, as during an election, before the status says so. The question
// itself waits much longer.
const sourcePatience = 3 * time.Second

// recordQuestion records that the source is asked for its revision.
func (f *Follower) recordQuestion() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.status.asking = time.Now()
}

// recordLag records the latest revision of the source, and how far this cluster is behind it.
func (f *Follower) recordLag(latest ident.Revision, changes *source.Stream) {
	own, now := f.Node.Applied().Revision, time.Now()
	spooled, bytes := changes.Spool.Held()
	f.mu.Lock()
	defer f.mu.Unlock()
	s := &f.status
	for len(s.ahead) > 0 && s.ahead[0].revision <= own {
		s.ahead = s.ahead[1:]
	}
	if latest > own && (len(s.ahead) == 0 || latest > s.ahead[len(s.ahead)-1].revision) {
		s.ahead = append(s.ahead, revisionSample{latest, now})
	}
	s.Leading, s.Latest, s.Asked, s.Error = true, latest, now, ""
	s.asking = time.Time{}
	s.Spooled, s.spooledBytes = spooled, bytes
}

// recordSourceRevision records the latest revision of a source that is not followed any more.
func (f *Follower) recordSourceRevision(latest ident.Revision) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.status.Latest, f.status.Asked = max(f.status.Latest, latest), time.Now()
}

// recordSourceError records that the source does not answer.
func (f *Follower) recordSourceError(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.status.Leading, f.status.Error = true, err.Error()
}

func (f *Follower) reportMetrics(r metric.Report) {
	s := f.Status()
	r.Gauge("holdfast_follow_behind_revisions", "How many revisions the source has that this cluster lacks; reported by the leader.", float64(s.Behind))
	r.Gauge("holdfast_follow_lag_seconds", "How long the source has had a revision that this cluster lacks; reported by the leader.", s.Lag.Seconds())
	r.Gauge("holdfast_follow_spool_bytes", "Bytes of the source's changes that are spooled on this member's disk.", float64(s.spooledBytes))
	r.Gauge("holdfast_follow_failing", "Whether this member is the leader and cannot follow the source at the moment: 1 or 0.", metric.Bool(s.Error != ""))
	r.Gauge("holdfast_follow_broken", "Whether this cluster can no longer catch up with the source, so that a new copy is needed: 1 or 0.", metric.Bool(s.broken))
}
