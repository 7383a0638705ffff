package leadertask

import (
	"context"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// compactor is the state of Compact.
type compactor struct {
	Tasks
	period    time.Duration // how long history is kept; 0 means no rule by time
	revisions int64         // how many revisions are kept; 0 means no rule by number
	// samples is ordered by time. Its first element is the newest one older than the period, if any is older.
	samples   []revisionSample
	last      time.Duration
	compacted bool // last is the time of a compaction
}

// revisionSample is the revision of the member at a time.
type revisionSample struct {
	at       time.Duration
	revision ident.Revision
}

// The schedule of a compactor.
const (
	longestInterval  = time.Hour       // between two compactions by time
	revisionInterval = 5 * time.Minute // between two compactions by number
	minCheckInterval = 10 * time.Millisecond
)

// interval returns how often the compactor records the revision and checks whether a compaction is due.
// A failed compaction by time is tried again after the same interval.
func (c *compactor) interval() time.Duration {
	if c.period == 0 {
		return revisionInterval
	}
	return max(min(c.period, longestInterval)/10, minCheckInterval)
}

// Compact compacts automatically what the retention rules do not keep. With both rules, a
// revision is compacted when neither keeps it. The schedule is etcd's. With a period, the first
// compaction comes after one period, and further ones follow every period, or every hour if the
// period is longer. With a number alone, there is one every five minutes.
//
// Every member records its revisions over time, so that a new leader knows which ones are old. Only
// the leader compacts. Without a rule, Compact returns at once.
func (t Tasks) Compact(ctx context.Context, period time.Duration, revisions int64) {
	if period <= 0 && revisions <= 0 {
		return
	}
	c := &compactor{Tasks: t, period: period, revisions: revisions}
	c.recordRevision()
	clock.Every(ctx, t.Clock, c.interval(), func() {
		c.recordRevision()
		c.compactIfDue(ctx)
	})
}

// recordRevision samples the current revision for compaction by time. Of the samples that are older than the retention
// period it keeps only the newest, which is the revision to compact to.
func (c *compactor) recordRevision() {
	if c.period <= 0 {
		return
	}
	now := c.Clock.Now()
	c.samples = append(c.samples, revisionSample{now, c.Node.Applied().Revision})
	old := 0
	for old+1 < len(c.samples) && c.samples[old+1].at <= now-c.period {
		old++
	}
	c.samples = c.samples[old:]
}

// target returns the revision to compact to, or 0 if the rules keep everything.
func (c *compactor) target() ident.Revision {
	to := c.Node.Applied().Revision
	if c.period > 0 {
		if c.samples[0].at > c.Clock.Now()-c.period {
			return 0
		}
		to = c.samples[0].revision
	}
	if c.revisions > 0 {
		to = min(to, c.Node.Applied().Revision-ident.Revision(c.revisions))
	}
	return max(to, 0)
}

// compactIfDue compacts if this member leads, a compaction is due and there is something to compact.
func (c *compactor) compactIfDue(ctx context.Context) {
	now := c.Clock.Now()
	if !c.leads() || c.Node.Following().Refuses() != nil {
		return // during a migration, compactions come from the source
	}
	// A tick may come slightly early or late, so allow for half an interval.
	if c.period > 0 && c.compacted && now-c.last < min(c.period, longestInterval)-c.interval()/2 {
		return
	}
	to := c.target()
	if to <= c.Node.Applied().Compacted {
		return
	}
	payload := command.AppendCompaction(nil, &command.Compaction{Revision: to})
	err := c.propose(ctx, command.Command{Kind: command.KindCompact, AuthRevision: command.ByMember, Payload: payload})
	switch {
	case err == nil, c.Node.Applied().Compacted >= to: // or a client has compacted in the meantime
		c.last, c.compacted = now, true
		c.Logger.Info("completed auto compaction", zap.Int64("revision", int64(to)), zap.Duration("retention", c.period), zap.Int64("retention-revisions", c.revisions))
	case ctx.Err() == nil:
		c.Logger.Warn("auto compaction (--auto-compaction-retention) failed; will retry", zap.Int64("revision", int64(to)), zap.Duration("after", c.interval()), zap.Error(err))
	}
}
