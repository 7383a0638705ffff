package node

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// The receiving side of snapshots. A snapshot becomes a store beside the current one. raft learns
// of the snapshot when that store is complete.

// Reasons for refusing a snapshot, for its sender to read.
var (
	errSnapshotLate     = errors.New("this member is in a later term, or has already applied the snapshot's entries")
	errSnapshotBusy     = errors.New("this member is receiving another snapshot")
	errSnapshotReplaced = errors.New("another snapshot has replaced it")
)

// incomingSnapshot is a snapshot that is being received. It is a transport.Sink.
type incomingSnapshot struct {
	node    *Node
	from    ident.MemberID
	id      uint64 // id of the snapshot
	message *raftpb.Message
	at      ident.Position
	refetch *refetch // set if this member asked for the snapshot; nil if raft did

	name    string // directory name of the new store
	path    string
	machine *machine.Machine // of the new store, when that is complete

	arrived   atomic.Uint64 // bytes in the new store, including those left by earlier transfers
	expected  atomic.Uint64 // approximate total; 0 while it is unknown
	cancelled atomic.Bool   // another snapshot replaces this one; the transport learns it with the next chunk

	mu struct {
		sync.Mutex
		builder *snapshot.Builder
		partial *snapshot.Partial // left by earlier transfers in the same directory
		ended   error             // why no more chunks are accepted
	}
}

// Snapshot accepts a snapshot that another member offers, and returns the sink for its chunks. Only one
// arrives at a time. A new one replaces the one under way if its term is later, or if this member has
// requested the new one (a refetch).
func (p *Peers) Snapshot(from ident.MemberID, m *raftpb.Message, id uint64) (_ transport.Sink, err error) {
	n := p.node
	meta := m.GetSnapshot().GetMetadata()
	isOffer := m.GetType() == raftpb.MsgSnap && meta != nil
	wellAddressed := ident.MemberID(m.GetFrom()) == from && ident.MemberID(m.GetTo()) == n.Identity.Member
	if !isOffer || !wellAddressed {
		return nil, errors.New("the message does not offer a snapshot to this member")
	}
	if n.Stores == nil {
		return nil, errNoStores
	}
	if n.Peers.IsRemoved(from) {
		return nil, ErrRemoved
	}
	in := &incomingSnapshot{node: n, from: from, id: id, message: m, at: positionOf(meta)}
	s := &n.Snapshots
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.mu.refetch; r != nil && r.id == id && r.from == from {
		// The goroutine that has asked for this snapshot waits, so it must learn of a refusal too.
		in.refetch = r
		defer func() {
			if err != nil {
				r.finish(err)
				return
			}
			r.offered.Store(true)
		}()
	}
	status := n.Status()
	switch {
	case s.mu.closed:
		return nil, ErrStopped
	case in.refetch == nil && in.at.Index <= status.Index:
		// Only a refetch, which replaces a wrong state, is of use without newer entries.
		// raft answers the sender with this member's progress.
		n.runOnLoop(func(l *loopState) error { return l.receiveRaft(m) })
		return nil, errSnapshotLate
	case ident.Term(m.GetTerm()) < status.Term:
		return nil, errSnapshotLate
	}
	if err := s.makeWayFor(in); err != nil {
		return nil, err
	}
	if err := s.beginReceiving(in); err != nil {
		return nil, err
	}
	n.Logger.Info("receiving a snapshot", zap.Stringer("from", from), zap.Uint64("index", uint64(in.at.Index)), zap.Uint64("term", uint64(in.at.Term)))
	return in, nil
}

// makeWayFor ends the snapshot that is arriving, if in may replace it. After nil, no snapshot is arriving. The caller
// holds mu, which makeWayFor releases meanwhile.
func (s *Snapshots) makeWayFor(in *incomingSnapshot) error {
	before := s.mu.arriving
	if before == nil {
		return nil
	}
	if in.refetch == nil && in.message.GetTerm() <= before.message.GetTerm() {
		return errSnapshotBusy
	}
	// From here on the old snapshot cannot reach raft, because Finish drops one that is not the arriving one.
	before.cancelled.Store(true)
	s.mu.arriving = nil

	// It must end before the new one is prepared, which takes over its directory with the pieces that have arrived.
	// end waits for a write to the disk. The node's loop needs mu too, and must not wait for that.
	s.mu.Unlock()
	before.end(errSnapshotReplaced)
	s.mu.Lock()

	// Meanwhile the node may have stopped, or a third snapshot may have begun. in owns nothing yet, so it can give up.
	if s.mu.closed || s.mu.arriving != nil {
		return errSnapshotBusy
	}
	return nil
}

// beginReceiving makes in the arriving snapshot, and prepares its directory. The caller holds mu, which beginReceiving
// releases meanwhile.
func (s *Snapshots) beginReceiving(in *incomingSnapshot) error {
	// in takes the place first, so that other offers and close find it while mu is released. They must not end it
	// before it has a builder, so its own lock is taken before they can see it. For the same reason that cannot block.
	s.mu.arriving = in
	in.mu.Lock()

	s.mu.Unlock() // prepare reads the disk
	err := in.prepare()
	in.mu.Unlock()
	s.mu.Lock()

	if s.mu.arriving != in {
		// The goroutine that has taken in from its place also calls end, which releases the directory.
		return errSnapshotReplaced
	}
	if err != nil {
		s.mu.arriving = nil
	}
	return err
}

// prepare finds a directory for the new store and reads what earlier transfers left there. That may
// take time, so the caller holds only the lock of in.
func (in *incomingSnapshot) prepare() (err error) {
	n := in.node
	if in.name, in.path, in.mu.partial, err = n.stores.nextDir(); err != nil {
		in.mu.ended = err
		return err
	}
	o := snapshot.BuilderOptions{TableBytes: n.SnapshotTables, Partial: in.mu.partial}
	o.CheckVersion = machine.RefuseNewer
	o.Reserve = uint64(n.Space.Verdict().SnapshotReserve)
	if in.refetch != nil && in.refetch.inPlace {
		o.Reserve, o.TryAnySize = n.MinFreeBytes/inPlaceShare, true
	}
	want := snapshot.Expected{ID: in.id, Cluster: n.Identity.Cluster, Position: in.at}
	in.mu.builder = snapshot.NewBuilder(n.FS, in.path, n.Identity, want, o)
	return nil
}

// Next returns the number of the chunk that the sender must send next.
func (in *incomingSnapshot) Next() uint64 {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.mu.builder.Next()
}

// Write adds a chunk to the new store and updates the progress. It fails if the snapshot has ended or was replaced.
func (in *incomingSnapshot) Write(number uint64, chunk []byte) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.mu.ended != nil {
		return in.mu.ended
	}
	if in.cancelled.Load() {
		return errSnapshotReplaced
	}
	in.node.metrics.snapshotBytes.Add(float64(len(chunk)))
	err := in.mu.builder.Write(number, chunk)
	in.expected.Store(in.mu.builder.Header().Bytes)
	in.arrived.Store(in.mu.builder.Bytes())
	var noRoom *error
	if errors.Is(err, snapshot.ErrNoRoom) {
		noRoom = new(err)
	}
	in.node.Snapshots.noRoom.Store(noRoom)
	in.failIfNewer(err)
	return err
}

// failIfNewer stops the member if this build is too old for the snapshot, because the next one would fail too (I5).
func (in *incomingSnapshot) failIfNewer(err error) {
	if errors.Is(err, machine.ErrNewerMachine) {
		in.node.Fail(err)
	}
}

// MissingRoom says why the disk keeps a member without data from receiving it, or is empty.
func (s *Snapshots) MissingRoom() string {
	if refusal := s.noRoom.Load(); refusal != nil {
		return (*refusal).Error()
	}
	// A full member takes no entries, so it may not even be offered a snapshot.
	if v := s.node.Space.Verdict(); v.DiskFull {
		return v.Reason()
	}
	return ""
}

// Finish completes the new store, opens it, and tells raft.
func (in *incomingSnapshot) Finish() error {
	err := in.finish()
	if err != nil {
		in.Abort(err)
		in.failIfNewer(err)
		return err
	}
	n := in.node
	s := &n.Snapshots
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.mu.closed:
		return errors.Join(ErrStopped, closeStore(in.machine))
	case s.mu.arriving != in:
		in.drop()
		return errSnapshotReplaced
	}
	s.mu.arriving = nil
	if s.mu.complete[in.at] != nil {
		in.drop()
		return errSnapshotReplaced
	}
	s.mu.complete[in.at] = in
	n.Logger.Info("a snapshot has arrived", zap.Stringer("from", in.from), zap.Uint64("index", uint64(in.at.Index)))
	n.runOnLoop(in.offerToRaft)
	return nil
}

// finish completes and opens the received store, and checks that it is the one that the leader has announced.
func (in *incomingSnapshot) finish() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.mu.ended != nil {
		return in.mu.ended
	}
	if err := in.mu.builder.Finish(); err != nil {
		return err
	}
	m, err := in.node.stores.open(in.path)
	if err != nil {
		return err
	}
	if want := in.message.GetSnapshot().GetMetadata(); m.Applied() != in.at || !proto.Equal(m.ConfState(), want.GetConfState()) {
		return errors.Join(fmt.Errorf("%w: the store stands at %v with the configuration %v, and %v was announced",
			snapshot.ErrWrongSnapshot, m.Applied(), m.ConfState(), want), closeStore(m))
	}
	// The new store has the sender's history, and this member may have to send it on.
	if err := m.DB().AddTermBounds(store.DecodeTermBounds(in.message.GetContext())); err != nil {
		return errors.Join(err, closeStore(m))
	}
	in.machine, in.mu.ended = m, errors.New("the snapshot is complete")
	return nil
}

// Abort gives up a snapshot, so that another one can arrive. What is usable stays for that one.
func (in *incomingSnapshot) Abort(why error) {
	s := &in.node.Snapshots
	s.mu.Lock()
	current := s.mu.arriving == in
	if current {
		s.mu.arriving = nil
	}
	s.mu.Unlock()
	if current {
		in.node.Logger.Warn("abandoned a snapshot", zap.Stringer("from", in.from), zap.Uint64("index", uint64(in.at.Index)), zap.Error(why))
	}
	in.end(why)
}

// end stops the construction of the store unless it is complete. What has arrived stays for the
// next snapshot, or is removed if it is of no use.
func (in *incomingSnapshot) end(why error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.mu.ended != nil {
		return
	}
	in.mu.ended = why
	if in.mu.builder.Abandon() {
		in.node.stores.keepUnfinished(in.name)
	} else {
		in.node.stores.retire(in.name, nil)
	}
	in.refetch.finish(why)
}

// drop removes a complete store that is not adopted.
func (in *incomingSnapshot) drop() {
	in.node.stores.retire(in.name, in.machine)
	in.refetch.finish(errSnapshotReplaced)
}

// offerToRaft offers a complete snapshot to raft. raft does not accept it if it has come further in the meantime or
// follows another leader. The store is then removed. But a snapshot that this member asked for is adopted anyway.
func (in *incomingSnapshot) offerToRaft(l *loopState) error {
	n := in.node
	s := &n.Snapshots
	l.adopting = ident.Position{} // an earlier snapshot may have had the same position
	m := in.message
	if now := l.node.Replica.State(); ident.Term(m.GetTerm()) < now.Term && now.Leader != l.node.Identity.Member && in.refetch == nil {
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
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.complete[in.at] != in || l.adopting == in.at {
		return nil
	}
	if in.refetch == nil {
		delete(s.mu.complete, in.at)
		n.Logger.Info("a snapshot was not needed any more", zap.Uint64("index", uint64(in.at.Index)))
		in.drop()
		return nil
	}
	n.writer.tasks.Put(func() error { return n.writer.adoptFetched(in) })
	return nil
}
