package node

import (
	"errors"
	"fmt"
	"math"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cluster/maintenance"
	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/cluster/replica"
	"holdfast/internal/cluster/snapshot/transfer"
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

// park pauses the applier after it has finished its queue. The caller must call resume.
func (a *applier) park() (resume func(), err error) {
	p := pauseRequest{make(chan struct{}), make(chan struct{})}
	select {
	case a.pause <- p:
	case <-a.stop:
		return nil, nodeerror.ErrStopping
	}
	select {
	case <-p.parked:
		return func() { close(p.resume) }, nil
	case <-a.shared.failed: // perhaps it was the applier that failed
		return nil, nodeerror.ErrStopping
	}
}

// adopter replaces the member's store. Its methods run on the writer's goroutine.
type adopter struct {
	*env
	replica   *replica.Replica
	applier   *applier
	snapshots *transfer.Receiver
	dir       *transfer.Stores
	stores    *transfer.SideStores
	space     *Space
	trust     *TrustState

	replaceMachine func(m *machine.Machine, oldName string, discard bool) // see Node.replaceMachine
	fail           func(error)                                            // Node.Fail
}

// offerToRaft offers a complete snapshot to raft. raft does not accept it if it has come further in the meantime or
// follows another leader. The store is then removed. But a snapshot that this member asked for is adopted anyway.
func (l *loopState) offerToRaft(in *transfer.Incoming) error {
	l.adopting = ident.Position{} // an earlier snapshot may have had the same position
	m := in.Message
	now := l.replica.State()
	if ident.Term(m.GetTerm()) < now.Term && now.Leader != l.self && !in.Repairs() {
		// Another leader has been elected in the meantime, and raft would drop the snapshot because
		// of its old term. But what was committed before is also in the new leader's log, so the
		// snapshot is as good as one from that leader. Present it as such.
		if now.Leader == 0 {
			l.earlySnapshots = append(l.earlySnapshots, in)
			return nil
		}
		m = proto.Clone(m).(*raftpb.Message)
		m.Term, m.From = new(uint64(now.Term)), new(uint64(now.Leader))
	}
	if err := l.receiveRaft(m); err != nil {
		return err
	}
	if err := l.dispatch(); err != nil {
		return err
	}
	if l.adopting != in.At && l.snapshots.Declined(in) {
		l.writer.tasks.Put(func() error { return l.writer.adopter.adoptFetched(in) })
	}
	return nil
}

// adopt replaces the store by that of the snapshot that raft has accepted.
func (a *adopter) adopt(meta *raftpb.SnapshotMetadata) error {
	in, err := a.snapshots.Claim(transfer.PositionOf(meta))
	if err != nil {
		return err
	}
	return a.install(in, false)
}

// adoptFetched installs a snapshot that this member has requested to replace its untrusted state. raft did
// not need it, so the log is kept, and must contain the snapshot's last entry. It runs on the log's writer,
// so the log does not change meanwhile.
func (a *adopter) adoptFetched(in *transfer.Incoming) error {
	if _, err := a.snapshots.Claim(in.At); err != nil {
		return err
	}
	if term, err := a.replica.Log().Term(in.At.Index); err == nil && term == in.At.Term {
		return a.install(in, true)
	}
	err := fmt.Errorf("the log does not continue the snapshot at entry %d of term %d; try again",
		in.At.Index, in.At.Term)
	a.logger.Warn("the state of the leader cannot be installed", zap.Error(err))
	in.Reject(err)
	return nil
}

// install replaces the member's store by that of a received snapshot, while the applier is paused. The log is
// reset to begin after the snapshot. With keepLog it stays instead, and the entries that were already applied
// are replayed on the new store.
func (a *adopter) install(in *transfer.Incoming, keepLog bool) error {
	a.metrics.snapshotApplying.Inc()
	defer a.metrics.snapshotApplying.Dec()
	resume, err := a.applier.park()
	if err != nil {
		return errors.Join(err, transfer.CloseStore(in.Machine))
	}
	defer resume()
	old := a.dir.Dir.StoreName()
	if err := a.switchStore(in, keepLog); err != nil {
		return errors.Join(err, transfer.CloseStore(in.Machine))
	}
	invariant.Check(in.Machine.Applied().Index >= in.At.Index,
		"a store has gone back to entry %d", in.Machine.Applied().Index)
	applied := in.Machine.State()
	a.replaceMachine(in.Machine, old, false)
	a.metrics.snapshotsAdopted.Inc()
	a.events.Report(event.Snapshot, "%v replaced its store by a snapshot from another member, at revision %d",
		a.self, applied.Revision)
	a.logger.Info("installed a snapshot", zap.Uint64("index", uint64(applied.Position.Index)),
		zap.Uint64("term", uint64(applied.Position.Term)), zap.Int64("revision", int64(applied.Revision)))
	if in.Requested() {
		// A repair ends with entries that confirm the new state, also if the disk is still full. The check limits them.
		a.space.entryBytes.Store(math.MaxInt32)
		a.space.requestCheck()
	}
	in.Adopted()
	return nil
}

// switchStore makes the store of a snapshot the current one on disk, and then resets the log unless keepLog
// is set. The store's mark of adoption is removed last, so that a start after a crash can complete the reset.
// The applier must be paused.
func (a *adopter) switchStore(in *transfer.Incoming, keepLog bool) error {
	if keepLog {
		// Entries that the applier was given are committed and in the log, so they can be replayed.
		// Later entries will reach the applier. It skips those that the new store already has.
		if err := a.replica.Replay(in.Machine, a.applier.lastIndex); err != nil {
			return fmt.Errorf("apply the log to the state of the leader: %w", err)
		}
	}
	if err := in.Machine.InheritCovered(a.replica.Machine()); err != nil { // ForgetAdoption flushes it
		return err
	}
	// The record of a purge belongs to one member, so no snapshot has it. This member or the sender may have had one.
	if _, err := maintenance.RecordPurge(in.Machine.DB()); err != nil {
		return err
	}
	if err := a.dir.Locked(func() error { return a.switchDirectory(in.Name) }); err != nil {
		return fmt.Errorf("install the store of a snapshot: %w", err)
	}
	if !keepLog {
		if err := a.replica.Log().Reset(in.At); err != nil {
			return fmt.Errorf("start the log after a snapshot: %w", err)
		}
	}
	return in.Machine.DB().ForgetAdoption()
}

// switchDirectory makes a store the current one in the data directory. The caller holds its lock.
func (a *adopter) switchDirectory(name string) error {
	if err := a.dir.Dir.SwitchStore(name); err != nil || !a.trust.keyless.Load() {
		return err
	}
	_, _, err := a.dir.Dir.Quarantine() // removes the mark of the placeholder, as the next start would
	return err
}

// installPlaceholder replaces the store by a placeholder, and returns the name of the old one. It runs on the writer,
// so no snapshot is adopted meanwhile. See transfer.Receiver.RefetchInPlace for the order of the steps. decide is called
// before the first step that cannot be taken back, and its error keeps the store.
func (a *adopter) installPlaceholder(cause string, decide func() error) (old string, err error) {
	resume, err := a.applier.park()
	if err != nil {
		return "", err
	}
	defer resume()
	name, placeholder, err := a.stores.CreatePlaceholder(a.replica.Machine())
	if err != nil {
		return "", err
	}
	// A quarantine that begins meanwhile is recorded under the same lock. So decide sees it, or its mark comes last.
	var refusal error
	err = a.dir.Locked(func() error {
		if refusal = decide(); refusal != nil {
			return nil
		}
		a.trust.SetDiscarding(true)
		old = a.dir.Dir.StoreName()
		return a.dir.Dir.SwitchToDamagedStore(name, cause)
	})
	if refusal != nil {
		a.stores.Retire(name, placeholder)
		return "", refusal
	}
	if err != nil {
		a.fail(err) // only the next start can tell which store is current
		return "", errors.Join(err, transfer.CloseStore(placeholder))
	}
	if a.trust.keyless.Load() {
		placeholder.DB().MarkPlaceholder()
	}
	a.replaceMachine(placeholder, old, true)
	return old, nil
}

// replaceMachine makes m the current machine for all readers. The applier must be parked. oldName
// is the directory of the previous store. With discard, no entries are applied to m.
func (n *Node) replaceMachine(m *machine.Machine, oldName string, discard bool) {
	old := n.Replica.Machine()
	// The snapshot may or may not include the commands that are under way, so their outcome is unknown.
	n.queue.FailInFlight(ErrTimeoutLeaderLoss)
	n.Replica.Adopt(m)
	replaced := n.current.Swap(newHandle(n.life, n.jobsConfig(), m))
	n.lookahead.reset()
	n.Trust.SetDiscarding(discard)
	applied := m.State()
	n.applied.Store(&applied)
	n.Peers.updateTransport()
	n.metrics.applied(applied)
	n.hub.Rebase(m.KV())
	n.Checker.Adopted()
	n.applier.notifyChanges()
	if !discard {
		n.Trust.setKeyless(false) // last, because clients are served from here on
	}
	replaced.cancel(store.ErrReplaced) // the maintenance moves to the new store
	n.stores.Retire(oldName, old)
	n.stores.RemoveUnfinished()
	n.loop.signal()
}
