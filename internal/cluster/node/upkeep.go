package node

import (
	"context"
	"errors"
	"fmt"

	"holdfast/internal/cluster/maintenance"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// Package maintenance works on one store. These functions apply it to the store that is current.

// jobsConfig returns what the maintenance of each store gets.
func (n *Node) jobsConfig() maintenance.JobsConfig {
	return maintenance.JobsConfig{
		Clock: n.Clock, Logger: n.Logger, Writers: n.Writers,
		SweepPause: n.Settings.CompactionSleepInterval, Sweeping: n.Sweeping,
		Space: n.Space.Verdict, CheckSpace: n.Space.requestCheck, Damaged: n.Damaged,
		PauseApplier: n.applier.park, Supervise: n.supervise,
	}
}

// runMaintenance runs the background jobs of the current store. When a snapshot replaces the store, it starts them
// again on the new one.
func (n *Node) runMaintenance() {
	for n.life.Err() == nil {
		h, err := n.Hold()
		if err != nil {
			return
		}
		h.KV.Retain(mvcc.ForArchive, ident.Revision(n.kept.Load()))
		h.KV.Retain(mvcc.ForAudit, ident.Revision(n.monitor.audited.Load()))
		h.jobs.Run()
		h.Release()
	}
}

// WaitCompacted returns when this member has deleted everything that the compaction at revision made invisible.
func (n *Node) WaitCompacted(ctx context.Context, revision ident.Revision) error {
	for {
		if err := n.current.Load().jobs.AwaitSwept(ctx, revision); !errors.Is(err, store.ErrReplaced) {
			return err
		}
	}
}

// AwaitReclaimed returns at once unless the disk is full. Otherwise it waits until the member has freed the space of
// all compactions so far, or has twice its reserve. With less, the remaining merges could fill the disk again for a
// moment. The errors are store.ErrNoRoom, ErrStopped and that of ctx.
func (n *Node) AwaitReclaimed(ctx context.Context) error {
	for full := n.Space.Verdict().DiskFull; ; full = n.Space.Verdict().DiskFull || n.SpareDiskBytes() < 0 {
		if done, err := n.reclaimed(full); done || err != nil {
			return err
		}
		if err := clock.Sleep(ctx, n.Clock, maintenance.MeterInterval); err != nil {
			return err
		}
	}
}

// reclaimed is one check of AwaitReclaimed.
func (n *Node) reclaimed(full bool) (bool, error) {
	h, err := n.Hold()
	if err != nil {
		return false, err
	}
	defer h.Release()
	return h.jobs.Reclaimed(full)
}

// Debt returns the backlog of the current store. A closed store has none.
func (n *Node) Debt() store.Debt {
	h, err := n.Hold()
	if err != nil {
		return store.Debt{}
	}
	defer h.Release()
	return h.jobs.Debt()
}

// MayPin returns how many bytes of garbage a background reader may pin before it must open a new view.
func (n *Node) MayPin() int64 {
	if n.SpareDiskBytes() < 0 {
		return 0
	}
	return n.current.Load().jobs.Garbage().MayPin()
}

// MustRelease reports whether the readers of a store must end, because another store has replaced it, and the disk has
// no space to spare for both.
func (n *Node) MustRelease(kv *mvcc.Store) bool { return kv != n.KV() && n.SpareDiskBytes() < 0 }

// Purge is maintenance.Jobs.Purge for the current store. Purges run one at a time. It also has the errors of ReadIndex.
func (n *Node) Purge(ctx context.Context) (maintenance.Purged, error) {
	// A member that lags would otherwise purge before it has applied the compaction.
	if err := n.ReadIndex(ctx); err != nil {
		return maintenance.Purged{}, err
	}
	if err := n.purging.Acquire(ctx, 1); err != nil {
		return maintenance.Purged{}, fmt.Errorf("wait for another purge: %w", err)
	}
	defer n.purging.Release(1)
	h, err := n.Hold()
	if err != nil {
		return maintenance.Purged{}, err
	}
	defer h.Release()
	return h.jobs.Purge(ctx, maintenance.PurgeOptions{
		Reserve: n.MinFreeBytes, Corrupt: n.Corrupt, Applied: n.Applied, Followers: n.Followers,
		BeginLog:          func() error { return n.writer.do(n.Replica.Log().BeginPurge) },
		ContinueLog:       func(through ident.Index) (bool, error) { return n.writer.continuePurge(through, h) },
		Truncatable:       n.truncatable,
		RemoveOtherStores: n.stores.RemoveAll,
	})
}

// KeepVersions keeps sweeps from deleting the versions of keys that a read above a revision needs, also in a store that
// replaces this one. It is for the one reader that copies all changes. 0 keeps nothing.
func (n *Node) KeepVersions(copied ident.Revision) {
	n.kept.Store(int64(copied))
	h := n.current.Load()
	h.KV.Retain(mvcc.ForArchive, copied)
	h.jobs.ResumeSweep()
}
