package node

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/lib/mailbox"
)

// The sending side of snapshots. When raft reports that a member needs a snapshot, the node opens a
// view of the store and sends that.

// Snapshots holds the snapshots that are being sent or received.
type Snapshots struct {
	node   *Node
	wanted mailbox.Mailbox[*raftpb.Message] // raft's requests to send a snapshot
	count  atomic.Uint64                    // snapshots and backups so far
	noRoom atomic.Pointer[error]            // why the last chunk that arrived did not fit on the disk, or nil

	mu struct {
		sync.Mutex
		sending  map[ident.MemberID]*outgoingSnapshot // at most one for each member
		arriving *incomingSnapshot                    // the one that is being received
		complete map[ident.Position]*incomingSnapshot // received; wait for raft or to be adopted by the writer
		refetch  *refetch                             // the request of this member; see Refetch
		closed   bool
	}
}

func (s *Snapshots) init(n *Node) {
	s.node, s.wanted = n, mailbox.New[*raftpb.Message]()
	s.mu.sending = make(map[ident.MemberID]*outgoingSnapshot)
	s.mu.complete = make(map[ident.Position]*incomingSnapshot)
}

// newID returns an id for a snapshot or a backup that no other run of this member has used.
func (s *Snapshots) newID() uint64 { return s.node.Boot + s.count.Add(1) }

// outgoingSnapshot is a snapshot that is being sent. It is a transport.Source.
type outgoingSnapshot struct {
	*snapshot.Source
	node    *Node
	message *raftpb.Message
	since   time.Duration
}

// Message returns the MsgSnap that announces the snapshot. It is raft's message with the position
// and configuration of the view.
func (o *outgoingSnapshot) Message() *raftpb.Message { return o.message }

// Close releases the view, and lets another snapshot be sent to that member.
func (o *outgoingSnapshot) Close() error {
	s := &o.node.Snapshots
	to := ident.MemberID(o.message.GetTo())
	s.mu.Lock()
	if s.mu.sending[to] == o {
		delete(s.mu.sending, to)
	}
	s.mu.Unlock()
	return o.Source.Close()
}

// send sends a snapshot that raft has asked for. If that is not possible now, raft is told so and asks again later.
func (s *Snapshots) send(m *raftpb.Message) {
	to := ident.MemberID(m.GetTo())
	if err := s.start(m, 0); err != nil {
		s.node.Logger.Debug("cannot send a snapshot now", zap.Stringer("member", to), zap.Error(err))
		s.node.runOnLoop(func(l *loopState) error {
			l.node.Replica.SnapshotSent(to, false)
			return nil
		})
	}
}

// start opens a view of the store and passes it to the transport, as the snapshot that m announces.
// If id is 0, this member chooses one.
func (s *Snapshots) start(m *raftpb.Message, id uint64) error {
	o, err := s.take(m, id)
	if err == nil {
		s.node.Transport.SendSnapshot(o)
	}
	return err
}

// take opens a view of the store as a snapshot for the receiver of m, and registers it as being sent. An id
// of 0 means a new one.
func (s *Snapshots) take(m *raftpb.Message, id uint64) (*outgoingSnapshot, error) {
	to := ident.MemberID(m.GetTo())
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.mu.closed:
		return nil, ErrStopped
	case s.node.Trust.atLeast(Wrong):
		return nil, fmt.Errorf("the state of this member is not sent to others: %w", ErrCorrupt)
	case s.mu.sending[to] != nil:
		return nil, fmt.Errorf("%w: one is already being sent to that member", ErrTooManyRequests)
	case s.countedAgainst(to) >= int(s.node.Settings.MaxSnapshotsSending):
		return nil, fmt.Errorf("%w: the limit of concurrent snapshots is reached", ErrTooManyRequests)
	}
	if id == 0 {
		id = s.newID()
	}
	source, err := s.openSource(id)
	if err != nil {
		return nil, err
	}
	at := source.Header().Position
	m = proto.Clone(m).(*raftpb.Message)
	m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		ConfState: source.ConfState(), Index: new(uint64(at.Index)), Term: new(uint64(at.Term))}}
	// raft takes over a configuration change before the store does. Until then the snapshot would
	// not list the new member, which would therefore discard it.
	if !inConfState(source.ConfState(), to) {
		_ = source.Close()
		return nil, fmt.Errorf("the store does not know yet that %v is a member", to)
	}
	if m.Context, err = s.termsThrough(at.Index); err != nil {
		_ = source.Close()
		return nil, err
	}
	source.Compare(func(after []byte) ([]snapshot.Piece, error) { return s.askPieces(to, id, after) })
	o := &outgoingSnapshot{Source: source, node: s.node, message: m, since: s.node.now()}
	s.mu.sending[to] = o
	s.node.Logger.Info("sending a snapshot", zap.Stringer("member", to), zap.Uint64("index", uint64(at.Index)),
		zap.Uint64("term", uint64(at.Term)), zap.Int64("bytes", source.Size()))
	return o, nil
}

// countedAgainst returns how many of the snapshots that are being sent count against one more to a member. Those to
// observers count only against each other, because a voter must not wait for a slow one. The caller holds mu.
func (s *Snapshots) countedAgainst(to ident.MemberID) (count int) {
	m := s.node.Replica.Machine()
	for id := range s.mu.sending {
		if m.IsObserver(to) || !m.IsObserver(id) {
			count++
		}
	}
	return count
}

// inConfState reports whether a member belongs to a configuration.
func inConfState(cs *raftpb.ConfState, id ident.MemberID) bool {
	return slices.Contains(slices.Concat(cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing()), uint64(id))
}

// claim removes and returns a complete snapshot that is about to be adopted. It returns errStopping after close.
func (s *Snapshots) claim(at ident.Position) (*incomingSnapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.mu.complete[at]
	delete(s.mu.complete, at)
	if in == nil && s.mu.closed {
		return nil, errStopping
	}
	invariant.Check(in != nil, "the snapshot at %v that is to be installed has not arrived", at)
	return in, nil
}

// expire closes views that have lived too long. The transport then finds them closed, and raft starts again.
func (s *Snapshots) expire() {
	n := s.node
	s.mu.Lock()
	defer s.mu.Unlock()
	for to, o := range s.mu.sending {
		if n.now()-o.since > n.Settings.SnapshotMaxAge {
			n.Logger.Warn("a snapshot took longer to send than a view of the store may stay open; starting over",
				zap.Stringer("member", to), zap.Duration("limit", n.Settings.SnapshotMaxAge))
			_ = o.Source.Close()
		}
	}
}

// Sending returns the number of members to which snapshots are being sent.
func (s *Snapshots) Sending() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.sending)
}

// close ends all transfers and refuses new ones.
func (s *Snapshots) close() {
	s.mu.Lock()
	in := s.mu.arriving
	s.mu.closed, s.mu.arriving = true, nil
	s.mu.Unlock()
	if in != nil {
		in.end(ErrStopped)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.mu.sending {
		_ = o.Source.Close()
	}
	for _, in := range s.mu.complete {
		_ = closeStore(in.machine) // the next start removes it
	}
	clear(s.mu.complete)
}
