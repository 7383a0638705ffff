package leadertask

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// Retention says which history automatic compaction keeps. The zero value keeps all.
type Retention struct {
	Period    time.Duration // how long history is kept; 0 means no rule by time
	Revisions int64         // how many revisions are kept; 0 means no rule by number
	Unset     bool          // the operator has made no rule, so history goes when space is short; see shortage.go

	// Failback returns the revision of the etcd to which the cluster can fail back, if there is one. It may be nil.
	Failback func() (from ident.Revision, possible bool)
	Events   event.Sink
}

// Compactor compacts automatically. Every member runs one, so that a new leader knows which revisions are old. Only
// the leader compacts.
type Compactor struct {
	tasks Tasks
	rules Retention
	armed atomic.Bool // see WhenShort

	// These belong to Run.
	ages      ages
	shortage  shortage
	saved     []byte // the last local record
	savedIn   *store.DB
	last      time.Duration
	compacted bool // last is the time of a compaction
	held      bool // it was logged that the retention waits for a failback
}

// The schedule of a Compactor.
const (
	longestInterval  = time.Hour       // between two compactions by time
	revisionInterval = 5 * time.Minute // between two compactions by number
	minCheckInterval = 10 * time.Millisecond
)

// Compactor returns the Compactor for these rules.
func (t Tasks) Compactor(rules Retention) *Compactor {
	c := &Compactor{tasks: t, rules: rules, ages: ages{period: rules.Period}, shortage: shortage{before: noShortage}}
	if rules.Unset {
		c.ages.period = protectedAge
	}
	return c
}

// interval returns how often the compactor records the revision and checks whether a compaction is due.
// A failed compaction is tried again after the same interval.
func (c *Compactor) interval() time.Duration {
	switch {
	case c.rules.Unset:
		return shortageInterval
	case c.rules.Period == 0:
		return revisionInterval
	}
	return max(min(c.rules.Period, longestInterval)/10, minCheckInterval)
}

// Run compacts what the rules do not keep, until ctx ends. With both rules, a revision is compacted when neither keeps
// it. The schedule is etcd's. With a period, the first compaction comes when history is that old, and further ones
// follow every period, or every hour if the period is longer. With a number alone, there is one every five minutes.
// Without a rule, Run returns at once.
func (c *Compactor) Run(ctx context.Context) {
	if c.ages.period <= 0 && c.rules.Revisions <= 0 {
		return
	}
	if err := c.tasks.Node.WithStore(c.load); err != nil {
		c.tasks.Logger.Warn("automatic compaction counts the age of the history from now", zap.Error(err))
	}
	turn := func() {
		now, leading := c.tasks.Node.ClusterTime()
		old := c.recordRevision(time.Duration(now))
		if c.rules.Unset {
			c.compactIfShort(ctx, old, leading)
		} else if leading {
			c.compactIfDue(ctx, old)
		}
		c.remember()
	}
	// A member may stop before its first tick, each time. So it takes a turn at once, and another when it is elected.
	ticker := c.tasks.Clock.NewTicker(c.interval())
	defer ticker.Stop()
	for {
		elected := c.tasks.Node.NextLeadership()
		turn()
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		case <-elected:
		}
	}
}

// recordRevision samples the current revision, and returns the last one that no rule by time keeps.
func (c *Compactor) recordRevision(now time.Duration) ident.Revision {
	applied := c.tasks.Node.Applied()
	if c.ages.period <= 0 {
		return applied.Revision
	}
	c.ages.add(applied, now)
	if c.ages.needsEntry(applied, now) {
		c.tasks.Node.LogTime() // only a leader acts on that
	}
	return c.ages.old(now)
}

// remember writes the local record if it has changed, or if a snapshot has replaced the store. The node reports a
// failure of the store by itself.
func (c *Compactor) remember() {
	record := c.record()
	_ = c.tasks.Node.WithStore(func(db *store.DB) error {
		if db == c.savedIn && bytes.Equal(record, c.saved) {
			return nil
		}
		c.saved, c.savedIn = record, db
		return save(db, record)
	})
}

// failback is Retention.Failback.
func (c *Compactor) failback() (from ident.Revision, possible bool) {
	if c.rules.Failback == nil {
		return 0, false
	}
	return c.rules.Failback()
}

// compactIfDue compacts if a compaction is due and there is something to compact. old is from recordRevision.
func (c *Compactor) compactIfDue(ctx context.Context, old ident.Revision) {
	n, logger, period := c.tasks.Node, c.tasks.Logger, c.rules.Period
	if n.Following().Refuses() != nil {
		return // during a migration, compactions come from the source
	}
	// A tick may come slightly early or late, so allow for half an interval.
	now := c.tasks.Clock.Now()
	if period > 0 && c.compacted && now-c.last < min(period, longestInterval)-c.interval()/2 {
		return
	}
	to := min(old, n.Applied().Revision-ident.Revision(c.rules.Revisions))
	if to <= max(n.Applied().Compacted, 0) {
		return
	}
	// A failback needs the history since its etcd's revision. But an operator who has set a retention, and forgets
	// "follow end", must not get a full disk for that.
	from, possible := c.failback()
	endsFailback := possible && to > from
	if possible && to >= from && n.HistoryReports().LeastGain == 0 {
		if !c.held {
			logger.Info("automatic compaction waits while a failback needs the history, unless disk space is short")
		}
		c.held = true
		return
	}
	if !c.compact(ctx, to) {
		return
	}
	c.last, c.compacted, c.held = now, true, false
	logger.Info("completed auto compaction", zap.Int64("revision", int64(to)), zap.Duration("retention", period),
		zap.Int64("retention-revisions", c.rules.Revisions))
	if endsFailback {
		c.report("the leader compacted the history to revision %d, which has ended the failback", to,
			"disk space was short")
	}
}

// compact proposes a compaction, and reports whether the history is compacted that far.
func (c *Compactor) compact(ctx context.Context, to ident.Revision) bool {
	payload := command.AppendCompaction(nil, &command.Compaction{Revision: to})
	compaction := command.Command{Kind: command.KindCompact, AuthRevision: command.ByMember, Payload: payload}
	err := c.tasks.propose(ctx, compaction)
	done := err == nil || c.tasks.Node.Applied().Compacted >= to // a client may have compacted in the meantime
	if !done && ctx.Err() == nil {
		c.tasks.Logger.Warn("auto compaction (--auto-compaction-retention) failed; will retry",
			zap.Int64("revision", int64(to)), zap.Duration("after", c.interval()), zap.Error(err))
	}
	return done
}

// report tells the log and the record of events of a compaction that the operator may not expect.
func (c *Compactor) report(format string, to ident.Revision, cause string) {
	c.tasks.Logger.Warn(fmt.Sprintf(format, to) + ", because " + cause)
	// With a topic of its own, the event is not folded into a schedule.
	c.rules.Events.Send(event.Event{Kind: event.Compaction, Topic: fmt.Sprint("shortage ", to),
		What: event.Textf(format, to), Cause: event.Textf("%s", cause)})
}
