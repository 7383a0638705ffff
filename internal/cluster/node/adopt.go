package node

import (
	"errors"
	"fmt"
	"math"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"holdfast/internal/lib/event"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// Adoption of a snapshot: the store that was built from it replaces the current store while the member runs. The
// writer, the goroutine that owns the log, does this when it reaches the append that carries the snapshot. Each step is
// durable before the next, so a crash leaves the old state or the new one (node.N6):
//
//	1  the applier finishes its queue and is parked
//	2  STORE names the new store, which carries a mark that it was adopted
//	3  the log begins after the snapshot, and keeps term and vote
//	4  the mark is removed; machine, keys, leases and users are replaced for all readers
//	5  the applier continues, and raft's responses are sent
//	6  the old store is closed and removed when its last reader has finished
//
// If the member stops between 2 and 3, the next start finds the mark and resets the log. Before 2
// nothing has changed, and after 3 nothing is left to complete.

// pauseRequest is a request to the applier to pause.
type pauseRequest struct {
	parked chan struct{} // closed by the applier when its queue is empty
	resume chan struct{} // closed by the function that park returns
}

// errStopping means that the node stops, so the current operation was given up.
var errStopping = errors.New("the member is stopping")

// park pauses the applier after it has finished its queue. The caller must call resume.
func (a *applier) park() (resume func(), err error) {
	p := pauseRequest{make(chan struct{}), make(chan struct{})}
	select {
	case a.pause <- p:
	case <-a.node.stop:
		return nil, errStopping
	}
	select {
	case <-p.parked:
		return func() { close(p.resume) }, nil
	case <-a.node.failed: // perhaps it was the applier that failed
		return nil, errStopping
	}
}

// adopt replaces the store by that of the snapshot that raft has accepted.
func (w *writer) adopt(meta *raftpb.SnapshotMetadata) error {
	in, err := w.node.Snapshots.claim(positionOf(meta))
	if err != nil {
		return err
	}
	return w.install(in, false)
}

// positionOf returns the position of a snapshot.
func positionOf(meta *raftpb.SnapshotMetadata) ident.Position {
	return ident.Position{Index: ident.Index(meta.GetIndex()), Term: ident.Term(meta.GetTerm())}
}

// install replaces the member's store by that of a received snapshot, while the applier is paused. The log is
// reset to begin after the snapshot. With keepLog it stays instead, and the entries that were already applied
// are replayed on the new store.
func (w *writer) install(in *incomingSnapshot, keepLog bool) error {
	n := w.node
	n.metrics.snapshotApplying.Inc()
	defer n.metrics.snapshotApplying.Dec()
	resume, err := n.applier.park()
	if err != nil {
		return errors.Join(err, closeStore(in.machine))
	}
	defer resume()
	old := n.Stores.Dir.StoreName()
	if err := w.switchStore(in, keepLog); err != nil {
		return errors.Join(err, closeStore(in.machine))
	}
	invariant.Check(in.machine.Applied().Index >= in.at.Index, "a store has gone back to entry %d", in.machine.Applied().Index)
	applied := in.machine.State()
	w.replaceMachine(in.machine, old, false)
	n.metrics.snapshotsAdopted.Inc()
	n.Events.Report(event.Snapshot, "%v replaced its store by a snapshot from another member, at revision %d",
		n.Identity.Member, applied.Revision)
	n.Logger.Info("installed a snapshot", zap.Uint64("index", uint64(applied.Position.Index)),
		zap.Uint64("term", uint64(applied.Position.Term)), zap.Int64("revision", int64(applied.Revision)))
	if in.refetch != nil {
		// A repair ends with entries that confirm the new state, also if the disk is still full. The check limits them.
		n.Space.entryBytes.Store(math.MaxInt32)
		n.Space.requestCheck()
	}
	in.refetch.finish(nil)
	return nil
}

// switchStore makes the store of a snapshot the current one on disk, and then resets the log unless keepLog
// is set. The store's mark of adoption is removed last, so that a start after a crash can complete the reset.
// The applier must be paused.
func (w *writer) switchStore(in *incomingSnapshot, keepLog bool) error {
	n := w.node
	if keepLog {
		// Entries that the applier was given are committed and in the log, so they can be replayed.
		// Later entries will reach the applier. It skips those that the new store already has.
		if err := n.Replica.Replay(in.machine, n.applier.lastIndex); err != nil {
			return fmt.Errorf("apply the log to the state of the leader: %w", err)
		}
	}
	if err := in.machine.InheritCovered(n.Replica.Machine()); err != nil { // ForgetAdoption flushes it
		return err
	}
	if err := n.Stores.Locked(func() error { return n.Stores.Dir.SwitchStore(in.name) }); err != nil {
		return fmt.Errorf("install the store of a snapshot: %w", err)
	}
	if !keepLog {
		if err := n.Replica.Log().Reset(in.at); err != nil {
			return fmt.Errorf("start the log after a snapshot: %w", err)
		}
	}
	return in.machine.DB().ForgetAdoption()
}

// replaceMachine makes m the current machine for all readers. The applier must be parked. oldName
// is the directory of the previous store. With discard, no entries are applied to m.
func (w *writer) replaceMachine(m *machine.Machine, oldName string, discard bool) {
	n := w.node
	old := n.Replica.Machine()
	// The snapshot may or may not include the commands that are under way, so their outcome is unknown.
	n.queue.failInFlight(ErrTimeoutLeaderLoss)
	n.Replica.Adopt(m)
	replaced := n.current.Swap(newHandle(n.life, m))
	n.lookahead.reset()
	n.Trust.SetDiscarding(discard)
	applied := m.State()
	n.applied.Store(&applied)
	n.Peers.updateTransport()
	n.metrics.applied(applied)
	n.hub.Rebase(m.KV())
	n.Checker.Adopted()
	n.applier.notifyChanges()
	replaced.cancel(store.ErrReplaced) // the maintenance moves to the new store
	n.stores.retire(oldName, old)
	n.stores.removeUnfinished()
	n.loop.Signal()
}
