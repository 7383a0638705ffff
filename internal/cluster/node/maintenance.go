package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// maintenance is the background work on one store, which it holds. It runs beside the applier, and ends with the
// context of the store. The sweeper deletes the versions that compactions have made invisible. The reclaimer frees
// their disk space, and the space meter sets the pace of both; see reclaim.go. The indexer fills the index of keys.
// A store that does not know the sizes of its keys has them counted once.
type maintenance struct {
	*Handle
	node *Node
}

// defaultSweepPause is the pause between two steps of a sweep if --compaction-sleep-interval is 0.
const defaultSweepPause = 10 * time.Millisecond

// runMaintenance runs the background jobs of the current store: deleting
// compacted versions, freeing their disk space, and indexing keys. When a
// snapshot replaces the store, it starts them again on the new one.
func runMaintenance(n *Node) {
	for n.life.Err() == nil {
		h, err := n.Hold()
		if err != nil {
			return
		}
		m := maintenance{h, n}
		h.KV.Retain(mvcc.ForArchive, ident.Revision(n.archived.Load()))
		var jobs sync.WaitGroup
		jobs.Go(func() { m.repeat("sweeper", "delete compacted versions", h.wakeSweeper, m.sweep) })
		jobs.Go(func() { m.repeat("space meter", "measure the garbage of the store", h.wakeMeter, m.watchSpace) })
		jobs.Go(func() { m.repeat("reclaimer", "free the space of compacted versions", h.wakeReclaimer, m.reclaim) })
		jobs.Go(func() { m.repeat("indexer", "read all keys for their index", h.wakeIndexer, m.index) })
		once := make(chan struct{}, 1)
		wakeup.Signal(once)
		jobs.Go(func() { m.repeat("key counter", "count the sizes of the keys", once, m.countKeys) })
		<-h.ctx.Done()
		jobs.Wait()
		h.Release()
	}
}

// repeat runs a job after each wake-up. A failure of the job stops the member.
func (m maintenance) repeat(name, doing string, wake <-chan struct{}, job func() error) {
	defer m.node.Recover(name)
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-wake:
		}
		if err := job(); err != nil && m.ctx.Err() == nil {
			m.node.Fail(fmt.Errorf("%s: %w", doing, err))
			return
		}
	}
}

// wakeMaintenance wakes the jobs that have work after a batch. The applier calls it with every batch.
func (h *Handle) wakeMaintenance() {
	if compacted := h.KV.Compacted(); compacted > h.compacted {
		h.compacted = compacted
		wakeup.Signal(h.wakeSweeper)
	}
	if h.KV.NeedsIndexing() {
		wakeup.Signal(h.wakeIndexer)
	}
}

// inTurn calls do while no other sweep or purge deletes or rewrites versions.
func (h *Handle) inTurn(ctx context.Context, do func() error) error {
	select {
	case h.turn <- struct{}{}:
		defer func() { <-h.turn }()
		return do()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// sweepProgress says how far the sweeper has come.
type sweepProgress struct {
	revision ident.Revision // everything up to here is deleted
	next     chan struct{}  // closed when there is a newer sweepProgress
}

// sweep deletes everything that compactions up to now have made invisible.
func (m maintenance) sweep() error {
	n := m.node
	if n.Damaged() {
		return nil // the store that replaces this one has its own sweeper
	}
	if n.Sweeping != nil && m.KV.Compacted() > 0 { // a new member has nothing to delete
		defer n.Sweeping()()
	}
	started, goal := n.now(), m.KV.Compacted()
	if err := m.inTurn(m.ctx, m.deleteVersions); err != nil {
		return err
	}
	// The rest stays until the archive, the continuous backup, has copied it.
	swept, before := min(goal, m.KV.DeletedRevision()), m.swept.Load()
	m.swept.Store(&sweepProgress{max(swept, before.revision), make(chan struct{})})
	close(before.next)
	wakeup.Signal(m.wakeMeter)
	if goal > 0 && swept == goal {
		n.Logger.Info("finished scheduled compaction", zap.Int64("compact-revision", int64(goal)), zap.Duration("took", n.now()-started))
	}
	return nil
}

// deleteVersions deletes the invisible versions, either all at once or in small steps with pauses.
func (m maintenance) deleteVersions() error {
	n := m.node
	work := n.Writers.UrgentWork(throttle.Maintenance, m.urgency)
	rest := func() { work.Pause(m.ctx) }
	// Rewrite and Prune may do all of the work, a part or nothing. CompactStep does the rest.
	_, err := m.KV.Rewrite(rest, n.applier.park)
	if err == nil {
		_, err = m.KV.Prune(m.ctx, rest)
	}
	if errors.Is(err, mvcc.ErrNotPruned) && m.ctx.Err() == nil {
		n.Logger.Warn("compacted versions are deleted one by one", zap.Error(err))
		err = nil
	}
	for err == nil {
		work.Begin()
		done := false
		if err = m.KV.MakeRoom(m.ctx); err == nil {
			done, err = m.KV.CompactStep(rest)
		}
		m.noteRoom(&m.sweepNeeds, err)
		switch {
		case errors.Is(err, store.ErrNoRoom):
			err = clock.Sleep(m.ctx, n.Clock, flushCheckInterval)
		case err != nil:
		case done:
			return nil
		default:
			err = clock.Sleep(m.ctx, n.Clock, m.shorten(cmp.Or(n.Settings.CompactionSleepInterval, defaultSweepPause)))
		}
	}
	return err
}

// WaitCompacted returns when this member has deleted everything that the compaction at revision made invisible.
func (n *Node) WaitCompacted(ctx context.Context, revision ident.Revision) error {
	for {
		h := n.current.Load()
		swept := h.swept.Load()
		if revision <= swept.revision {
			return nil
		}
		select {
		case <-swept.next:
		case <-ctx.Done():
			return ctx.Err()
		case <-h.ctx.Done():
			if n.life.Err() != nil {
				return ErrStopped
			}
		}
	}
}

// countKeys counts the sizes of the keys unless the store has them. Too little is set aside for deletions meanwhile, so
// it hurries if the disk is short of space.
func (m maintenance) countKeys() error {
	if m.machine.KeyCount().Counted || m.node.Damaged() {
		return nil // the store that replaces a damaged one is counted
	}
	defer m.node.Space.requestCheck()
	work := m.node.Writers.UrgentWork(throttle.Maintenance, m.urgency)
	return m.machine.CountKeys(func() error {
		work.Pause(m.ctx)
		return m.ctx.Err()
	})
}

// index fills the index of keys, with pauses while writers wait. The applier creates that index when its searches
// for old versions become too expensive.
func (m maintenance) index() error {
	if !m.KV.NeedsIndexing() {
		return nil
	}
	n := m.node
	started, work := n.now(), n.Writers.Work(throttle.Maintenance)
	keys, bytes, err := m.KV.IndexKeys(func() error {
		work.Pause(m.ctx)
		return m.ctx.Err()
	})
	if err == nil && keys > 0 {
		n.Logger.Info("built the key index", zap.Int64("keys", keys), zap.Int64("bytes", bytes), zap.Duration("took", n.now()-started))
	}
	return err
}
