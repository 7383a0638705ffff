package leadertask

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// CompactorNode is a member as Compactor needs it. Its methods may be called at any time.
type CompactorNode interface {
	// ClusterTime reports whether this member leads.
	ClusterTime() (elapsed uint64, leading bool)
	// Applied returns the store's applied record.
	Applied() store.Applied
	// Following returns the state of a migration, in which this cluster copies another one, the source.
	Following() *machine.Following
	// Propose puts a command into the log and returns the machine's reply.
	Propose(ctx context.Context, c command.Command) (machine.Reply, error)
}

// CompactorConfig is what NewCompactor needs.
type CompactorConfig struct {
	Node      CompactorNode
	Logger    *zap.Logger   // nil logs nothing
	Clock     node.Clock    // nil means the system's clock
	Period    time.Duration // how long history is kept; 0 means no rule by time
	Revisions int64         // how many revisions are kept; 0 means no rule by number
}

// Compactor compacts automatically what the retention rules do not keep. With both rules, a
// revision is compacted when neither keeps it. The schedule is etcd's. With a period, the first
// compaction comes after one period, and further ones follow every period, or every hour if the
// period is longer. With a number alone, there is one every five minutes.
//
// Every member records its revisions over time, so that a new leader knows which ones are old. Only
// the leader compacts. Call Run once.
type Compactor struct {
	CompactorConfig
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

// The schedule of a Compactor.
const (
	longestInterval  = time.Hour       // between two compactions by time
	revisionInterval = 5 * time.Minute // between two compactions by number
	minCheckInterval = 10 * time.Millisecond
)

// NewCompactor returns a Compactor.
func NewCompactor(c CompactorConfig) *Compactor {
	c.Logger = cmp.Or(c.Logger, zap.NewNop())
	c.Clock = clockOr(c.Clock)
	return &Compactor{CompactorConfig: c}
}

// interval returns how often the Compactor records the revision and checks whether a compaction is due.
// A failed compaction by time is tried again after the same interval.
func (c *Compactor) interval() time.Duration {
	if c.Period == 0 {
		return revisionInterval
	}
	return max(min(c.Period, longestInterval)/10, minCheckInterval)
}

// Run compacts until ctx ends. Without a rule it returns at once.
func (c *Compactor) Run(ctx context.Context) {
	if c.Period <= 0 && c.Revisions <= 0 {
		return
	}
	c.recordRevision()
	ticker := c.Clock.NewTicker(c.interval())
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
			c.recordRevision()
			c.compactIfDue(ctx)
		}
	}
}

// recordRevision records the current revision and drops records that no later compaction needs.
func (c *Compactor) recordRevision() {
	if c.Period <= 0 {
		return
	}
	now := c.Clock.Now()
	c.samples = append(c.samples, revisionSample{now, c.Node.Applied().Revision})
	old := 0
	for old+1 < len(c.samples) && c.samples[old+1].at <= now-c.Period {
		old++
	}
	c.samples = c.samples[old:]
}

// target returns the revision to compact to, or 0 if the rules keep everything.
func (c *Compactor) target() ident.Revision {
	to := c.Node.Applied().Revision
	if c.Period > 0 {
		if c.samples[0].at > c.Clock.Now()-c.Period {
			return 0
		}
		to = c.samples[0].revision
	}
	if c.Revisions > 0 {
		to = min(to, c.Node.Applied().Revision-ident.Revision(c.Revisions))
	}
	return max(to, 0)
}

// compactIfDue compacts if this member leads, a compaction is due and there is something to compact.
func (c *Compactor) compactIfDue(ctx context.Context) {
	now := c.Clock.Now()
	if _, leading := c.Node.ClusterTime(); !leading || c.Node.Following().Refuses() != nil {
		return // during a migration, compactions come from the source
	}
	// A tick may come slightly early or late, so allow for half an interval.
	if c.Period > 0 && c.compacted && now-c.last < min(c.Period, longestInterval)-c.interval()/2 {
		return
	}
	to := c.target()
	if to <= c.Node.Applied().Compacted {
		return
	}
	err := c.compact(ctx, to)
	switch {
	case err == nil, c.Node.Applied().Compacted >= to: // or a client has compacted in the meantime
		c.last, c.compacted = now, true
		c.Logger.Info("completed auto compaction", zap.Int64("revision", int64(to)), zap.Duration("retention", c.Period), zap.Int64("retention-revisions", c.Revisions))
	case ctx.Err() == nil:
		c.Logger.Warn("auto compaction (--auto-compaction-retention) failed; will retry", zap.Int64("revision", int64(to)), zap.Duration("after", c.interval()), zap.Error(err))
	}
}

// compact proposes a compaction up to a revision and waits until it is applied.
func (c *Compactor) compact(ctx context.Context, to ident.Revision) error {
	payload := command.AppendCompaction(nil, &command.Compaction{Revision: to})
	reply, err := c.Node.Propose(ctx, command.Command{Kind: command.KindCompact, AuthRevision: command.ByMember, Payload: payload})
	if err != nil {
		return err
	}
	defer reply.Release()
	return reply.Err
}
