package follow

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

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
		s.Lag = s.lag(own, time.Now())
	}
	s.ahead = nil
	return s
}

// lag returns for how long the source has had a revision above own.
func (s *Status) lag(own ident.Revision, now time.Time) time.Duration {
	for _, a := range s.ahead {
		if a.revision > own {
			return now.Sub(a.at)
		}
	}
	return 0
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
	s.Leading, s.Latest, s.Spooled, s.Asked, s.Error = true, latest, spooled, now, ""
	f.Metrics.behind.Set(float64(max(latest-own, 0)))
	f.Metrics.lag.Set(s.lag(own, now).Seconds())
	f.Metrics.spooled.Set(float64(bytes))
	f.Metrics.failing.Set(0)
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
	f.Metrics.failing.Set(1)
	f.Metrics.lag.Set(f.status.lag(f.Node.Applied().Revision, time.Now()).Seconds())
}

// Metrics are the metrics about the source.
type Metrics struct {
	behind  prometheus.Gauge
	lag     prometheus.Gauge
	spooled prometheus.Gauge
	failing prometheus.Gauge
	broken  prometheus.Gauge
}

// NewMetrics creates the metrics and registers them with r.
func NewMetrics(r prometheus.Registerer) *Metrics {
	return &Metrics{
		behind:  metric.Gauge(r, "holdfast_follow_behind_revisions", "How many revisions the source has that this cluster lacks; reported by the leader."),
		lag:     metric.Gauge(r, "holdfast_follow_lag_seconds", "How long the source has had a revision that this cluster lacks; reported by the leader."),
		spooled: metric.Gauge(r, "holdfast_follow_spool_bytes", "Bytes of the source's changes that are spooled on this member's disk."),
		failing: metric.Gauge(r, "holdfast_follow_failing", "Whether this member is the leader and cannot follow the source at the moment: 1 or 0."),
		broken:  metric.Gauge(r, "holdfast_follow_broken", "Whether this cluster can no longer catch up with the source, so that a new copy is needed: 1 or 0."),
	}
}

// reset sets the metrics of a member that follows nobody at the moment.
func (m *Metrics) reset(broken bool) {
	for _, g := range []prometheus.Gauge{m.behind, m.lag, m.spooled, m.failing, m.broken} {
		g.Set(0)
	}
	if broken {
		m.broken.Set(1)
	}
}
