package leadertask

import (
	"context"
	"math"
	"time"

	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/ident"
)

// A cluster without a retention setting keeps all history while there is room, and discards the older half when a
// voter is short of space. Nobody has asked for that compaction, so every doubt counts against it.

const (
	// protectedAge is the history that always stays. A mistaken deletion is what makes history large.
	protectedAge = time.Hour
	// leastShare is the part of the store that the compaction must free.
	leastShare = 1.0 / 8
	// shortageInterval is the time between two looks. The first look at a shortage only notes it, because deleting
	// the names that are kept for backups may end it.
	shortageInterval = 5 * time.Second
	// A shortage is over when space has not been short for calmTime. The merges after a compaction take space too.
	calmTime = 10 * time.Minute
)

// shortage follows the times when a voter is short of space. Every member does that, so a new leader continues.
type shortage struct {
	// before is the compacted revision at which the shortage began, or noShortage. If the compacted revision has risen
	// since, the shortage has had its compaction.
	before ident.Revision

	short, calm bool          // what the last look found
	since       time.Duration // the first look that found the same
}

// noShortage lies above every compacted revision.
const noShortage = ident.Revision(math.MaxInt64)

// look takes the reports of the members, and returns for how long space has been short. A silent voter may be short
// too, so it keeps a shortage from ending.
func (s *shortage) look(members health.History, compacted ident.Revision, now time.Duration) (lasted time.Duration) {
	short := members.LeastGain > 0
	if calm := !short && members.Unset; short != s.short || calm != s.calm {
		s.short, s.calm, s.since = short, calm, now
	}
	if short {
		s.before = min(s.before, compacted)
		return now - s.since
	}
	if s.calm && now-s.since >= calmTime {
		s.before = noShortage
	}
	return 0
}

// WhenShort reports whether the cluster will compact by itself when space is short, as far as this member knows.
func (c *Compactor) WhenShort() bool { return c.armed.Load() }

// compactIfShort discards the older half of the history if a shortage asks for that. old is from recordRevision.
func (c *Compactor) compactIfShort(ctx context.Context, old ident.Revision, leading bool) {
	n := c.tasks.Node
	members, compacted := n.HistoryReports(), n.Applied().Compacted
	lasted := c.shortage.look(members, compacted, c.tasks.Clock.Now())
	_, canFailBack := c.failback()
	allowed := members.Unset && !canFailBack && n.Following().Refuses() == nil
	first := compacted <= c.shortage.before
	c.armed.Store(allowed && (first || c.shortage.calm))
	if !leading || !allowed || lasted < shortageInterval/2 || !first {
		return
	}
	if members.Audited > 0 {
		old = min(old, members.Audited)
	}
	gain, err := n.OlderHalf(old)
	if err != nil || gain.Share < leastShare || gain.Bytes < members.LeastGain {
		return // the node reports a failure of the store by itself
	}
	if c.compact(ctx, gain.Revision) {
		c.report("the leader compacted the history to revision %d", gain.Revision,
			"disk space was short and no member has --auto-compaction-retention")
	}
}
