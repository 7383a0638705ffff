package node

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"holdfast/internal/lib/ident"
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

// failUnlessStopping stops the member because of err, unless err is errStopping.
func (n *Node) failUnlessStopping(err error) {
	if !errors.Is(err, errStopping) {
		n.Fail(err)
	}
}

// park pauses the applier after it has finished its queue. The caller must call resume.
func (a *applier) park() (resume func(), err error) {
	p := pauseRequest{make(chan struct{}), make(chan struct{})}
	select {
	case a.pause <- p:
	case <-a.node.stop:
		return nil, errStopping
	case <-a.node.failed:
		return nil, errStopping
	}
	select {
	case <-p.parked:
		return func() { close(p.resume) }, nil
	case <-a.node.failed: // perhaps it was the applier that failed
		return nil, errStopping
	}
}

// waitForResume pauses the applier for park. It returns false if the applier must end: the node stops, and the caller
// of park may still be at work and relies on being the only one that writes to the store.
func (a *applier) waitForResume(p pauseRequest) (resumed bool) {
	close(p.parked)
	select {
	case <-p.resume:
		return true
	case <-a.node.stop:
	case <-a.node.failed:
	}
	return false
}

// adopt replaces the store by that of the snapshot that raft has accepted.
func (w *writer) adopt(meta *raftpb.SnapshotMetadata) error {
	n := w.node
	at := ident.Position{Index: ident.Index(meta.GetIndex()), Term: ident.Term(meta.GetTerm())}
	in, err := n.snapshots.claim(at)
	if err != nil {
		return err
	}
	n.Metrics.snapshotApplying.Inc()
	defer n.Metrics.snapshotApplying.Dec()
	resume, err := n.applier.park()
	if err != nil {
		return errors.Join(err, closeStore(in.machine))
	}
	defer resume()
	old := n.Stores.Dir.StoreName()
	if err := n.stores.adopt(in.name); err != nil {
		return errors.Join(err, closeStore(in.machine))
	}
	if err := n.Replica.Log().Reset(at); err != nil {
		return errors.Join(fmt.Errorf("start the log after a snapshot: %w", err), closeStore(in.machine))
	}
	if err := in.machine.DB().ForgetAdoption(); err != nil {
		return errors.Join(err, closeStore(in.machine))
	}
	w.replaceMachine(in.machine, old)
	if in.refetch != nil {
		in.refetch.finish(nil)
	}
	return nil
}

// adopt makes the store in the named directory the current one on disk.
func (st *stores) adopt(name string) error {
	s := st.node.Stores
	if err := s.Locked(func() error { return s.Dir.SwitchStore(name) }); err != nil {
		return fmt.Errorf("install the store of a snapshot: %w", err)
	}
	return nil
}

// replaceMachine makes m the current machine for all readers. The applier must be parked. oldName
// is the directory of the previous store.
func (w *writer) replaceMachine(m *machine.Machine, oldName string) {
	n := w.node
	old := n.Replica.Machine()
	// The snapshot may or may not include the commands that are under way, so their outcome is unknown.
	n.queue.failInFlight(ErrTimeoutLeaderLoss)
	n.Replica.Adopt(m)
	replaced := n.current.Swap(n.newHandle(m))
	n.lookahead.reset()
	n.SetDiscarding(false)
	applied := m.State()
	n.applied.Store(&applied)
	n.peers.updateTransport()
	n.Metrics.applied(applied)
	n.Metrics.snapshotsAdopted.Inc()
	n.hub.Rebase(m.KV())
	n.Observer.Adopted()
	n.notifyAlarms()
	n.notifyFollowing()
	replaced.cancel(store.ErrReplaced) // the maintenance moves to the new store
	n.stores.retire(oldName, old)
	n.stores.removeUnfinished()
	n.Logger.Info("installed a snapshot", zap.Uint64("index", uint64(applied.Position.Index)), zap.Uint64("term", uint64(applied.Position.Term)),
		zap.Int64("revision", int64(applied.Revision)))
	n.loop.signal()
}
