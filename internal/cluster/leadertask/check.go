package leadertask

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/integrity"
	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// ChecksNode is a member as Checks needs it.
type ChecksNode interface {
	// ClusterTime reports whether this member leads.
	ClusterTime() (elapsed uint64, leading bool)
	// Applied returns the store's applied record.
	Applied() store.Applied
}

// Comparer compares the keys of the members.
type Comparer interface {
	// CompareHashes asks all members for the hash of their keys at a revision; 0 means the latest.
	CompareHashes(ctx context.Context, rev ident.Revision) (integrity.Comparison, error)
	// RaiseCorruptAlarms raises the CORRUPT alarm against the members that differ.
	RaiseCorruptAlarms(ctx context.Context, c integrity.Comparison) error
}

// ChecksConfig is what NewChecks needs.
type ChecksConfig struct {
	Node        ChecksNode
	Comparer    Comparer
	Logger      *zap.Logger   // nil logs nothing
	Clock       node.Clock    // nil means the system's clock
	Always      time.Duration // between two comparisons of all keys; 0 means never
	Compactions time.Duration // between two checks for a compaction that was not compared yet; 0 means never
}

// Checks compares the keys of all members while this member leads, as configured by etcd's flags.
// It finds what a store has lost after it was written. The effects of entries are compared
// continuously by their digest (package integrity). Call Run once.
type Checks struct {
	ChecksConfig
	compared ident.Revision // the last compacted revision that all members have compared
}

// checkTimeout is how long one comparison may take. Every member reads all its keys for it.
const checkTimeout = 10 * time.Minute

// NewChecks returns a Checks.
func NewChecks(c ChecksConfig) *Checks {
	c.Logger = cmp.Or(c.Logger, zap.NewNop())
	c.Clock = clockOr(c.Clock)
	return &Checks{ChecksConfig: c}
}

// Run compares until ctx ends.
func (c *Checks) Run(ctx context.Context) {
	always, compactions := c.ticks(c.Always), c.ticks(c.Compactions)
	defer always.Stop()
	defer compactions.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-always.C():
			if c.Always > 0 {
				c.compare(ctx, 0)
			}
		case <-compactions.C():
			if c.Compactions > 0 {
				c.compactions(ctx)
			}
		}
	}
}

// ticks returns a ticker. For 0 it practically never ticks.
func (c *Checks) ticks(d time.Duration) node.Timer {
	if d <= 0 {
		d = 1 << 60
	}
	return c.Clock.NewTicker(d)
}

// compactions compares the members at the last compacted revision, unless that was done. If a
// member did not answer for that revision, it tries again at the next tick.
func (c *Checks) compactions(ctx context.Context) {
	at := c.Node.Applied().Compacted
	if at <= c.compared || at <= 0 {
		return
	}
	if result, ok := c.compare(ctx, at); ok && len(result.Unanswered) == 0 {
		c.compared = at
	}
}

// compare compares the members and raises CORRUPT for those that differ. ok is false if this member
// does not lead or the comparison failed.
func (c *Checks) compare(ctx context.Context, rev ident.Revision) (result integrity.Comparison, ok bool) {
	if _, leading := c.Node.ClusterTime(); !leading {
		return integrity.Comparison{}, false
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	result, err := c.Comparer.CompareHashes(ctx, rev)
	if err == nil && len(result.Differ) > 0 {
		err = c.Comparer.RaiseCorruptAlarms(ctx, result)
	}
	switch {
	case err != nil && !errors.Is(err, context.Canceled):
		c.Logger.Warn("could not compare the members' data", zap.Error(err))
		return result, false
	case err != nil:
		return result, false
	}
	c.Logger.Info("compared the members' data", zap.Int64("revision", int64(result.Revision)), zap.Stringers("agreed", result.Agreed),
		zap.Stringers("differ", result.Differ), zap.Stringers("silent", result.Unanswered))
	return result, true
}
