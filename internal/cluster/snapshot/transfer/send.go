package transfer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/mailbox"
	"holdfast/internal/storage/store"
)

// The sending side of snapshots. When raft reports that a member needs a snapshot, the Sender opens a
// view of the store and sends that.

// SenderConfig is what a Sender needs from its member.
type SenderConfig struct {
	Member
	MaxSending int           // snapshots at a time
	MaxAge     time.Duration // of the view that a snapshot is read from

	// WithStore calls its argument while it holds the current store.
	WithStore  func(func(*store.DB) error) error
	Wrong      func() bool // the member's state must not be sent
	IsObserver func(ident.MemberID) bool

	Send    func(transport.Source)  // transport.Transport.SendSnapshot
	NotSent func(to ident.MemberID) // tells raft that it must ask again later
}

// Sender holds the snapshots that are being sent. Any goroutine may call its methods.
type Sender struct {
	c      SenderConfig
	wanted mailbox.Mailbox[*raftpb.Message] // raft's requests to send a snapshot

	mu struct {
		sync.Mutex
		sending map[ident.MemberID]*outgoingSnapshot // at most one for each member
		retryAt map[ident.MemberID]time.Duration     // see Failed
		closed  bool
	}
}

// NewSender returns a Sender. Run does its work.
func NewSender(c SenderConfig) *Sender {
	s := &Sender{c: c, wanted: mailbox.New[*raftpb.Message]()}
	s.mu.sending = make(map[ident.MemberID]*outgoingSnapshot)
	s.mu.retryAt = make(map[ident.MemberID]time.Duration)
	return s
}

// Request has the snapshot sent that raft asks for with m. It does not block.
func (s *Sender) Request(m *raftpb.Message) { s.wanted.Put(m) }

// retryPause is the time from a failed transfer to the next one that raft gets for that member. raft asks at every
// heartbeat, and both members log each attempt, possibly to a full disk.
const retryPause = time.Second

// Failed begins the retryPause for a member. Call it before raft learns of the failure.
func (s *Sender) Failed(to ident.MemberID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.retryAt[to] = s.c.Clock.Now() + retryPause
}

// outgoingSnapshot is a snapshot that is being sent. It is a transport.Source.
type outgoingSnapshot struct {
	*snapshot.Source
	sender  *Sender
	message *raftpb.Message
	since   time.Duration
}

// Message returns the MsgSnap that announces the snapshot. It is raft's message with the position
// and configuration of the view.
func (o *outgoingSnapshot) Message() *raftpb.Message { return o.message }

// Close releases the view, and lets another snapshot be sent to that member.
func (o *outgoingSnapshot) Close() error {
	s := o.sender
	to := ident.MemberID(o.message.GetTo())
	s.mu.Lock()
	if s.mu.sending[to] == o {
		delete(s.mu.sending, to)
	}
	s.mu.Unlock()
	return o.Source.Close()
}

// send sends a snapshot that raft has asked for. If that is not possible now, raft is told so and asks again later.
func (s *Sender) send(m *raftpb.Message) {
	to := ident.MemberID(m.GetTo())
	if err := s.start(m, 0); err != nil {
		s.c.Logger.Debug("cannot send a snapshot now", zap.Stringer("member", to), zap.Error(err))
		s.c.NotSent(to)
	}
}

// start opens a view of the store and passes it to the transport, as the snapshot that m announces.
// If id is 0, this member chooses one.
func (s *Sender) start(m *raftpb.Message, id uint64) error {
	o, err := s.take(m, id)
	if err == nil {
		s.c.Send(o)
	}
	return err
}

// take opens a view of the store as a snapshot for the receiver of m, and registers it as being sent. An id
// of 0 means a new one.
func (s *Sender) take(m *raftpb.Message, id uint64) (*outgoingSnapshot, error) {
	to := ident.MemberID(m.GetTo())
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.mu.closed:
		return nil, nodeerror.ErrStopped
	case s.c.Wrong():
		return nil, fmt.Errorf("the state of this member is not sent to others: %w", nodeerror.ErrCorrupt)
	case s.mu.sending[to] != nil:
		return nil, fmt.Errorf("%w: one is already being sent to that member", nodeerror.ErrTooManyRequests)
	case id == 0 && s.c.Clock.Now() < s.mu.retryAt[to]: // a member that asks by itself sets its own pace
		return nil, fmt.Errorf("%w: the last one to that member has just failed", nodeerror.ErrTooManyRequests)
	case s.countedAgainst(to) >= s.c.MaxSending:
		return nil, fmt.Errorf("%w: the limit of concurrent snapshots is reached", nodeerror.ErrTooManyRequests)
	}
	if id == 0 {
		id = s.c.NewID()
	}
	source, err := s.openSource(id)
	if err != nil {
		return nil, err
	}
	at := source.Header().Position
	m = proto.Clone(m).(*raftpb.Message)
	m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		ConfState: source.ConfState(), Index: new(uint64(at.Index)), Term: new(uint64(at.Term))}}
	announceSize(m, source.DiskBytes())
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
	o := &outgoingSnapshot{Source: source, sender: s, message: m, since: s.c.Clock.Now()}
	s.mu.sending[to] = o
	s.c.Logger.Info("sending a snapshot", zap.Stringer("member", to), zap.Uint64("index", uint64(at.Index)),
		zap.Uint64("term", uint64(at.Term)), zap.Int64("bytes", source.Size()))
	return o, nil
}

// countedAgainst returns how many of the snapshots that are being sent count against one more to a member. Those to
// observers count only against each other, because a voter must not wait for a slow one. The caller holds mu.
func (s *Sender) countedAgainst(to ident.MemberID) (count int) {
	for id := range s.mu.sending {
		if s.c.IsObserver(to) || !s.c.IsObserver(id) {
			count++
		}
	}
	return count
}

// inConfState reports whether a member belongs to a configuration.
func inConfState(cs *raftpb.ConfState, id ident.MemberID) bool {
	return slices.Contains(slices.Concat(cs.GetVoters(), cs.GetLearners(), cs.GetVotersOutgoing()), uint64(id))
}

// expire closes views that have lived too long. The transport then finds them closed, and raft starts again.
func (s *Sender) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for to, o := range s.mu.sending {
		if s.c.Clock.Now()-o.since > s.c.MaxAge {
			s.c.Logger.Warn("a snapshot took longer to send than a view of the store may stay open; starting over",
				zap.Stringer("member", to), zap.Duration("limit", s.c.MaxAge))
			_ = o.Source.Close()
		}
	}
}

// Sending returns the number of members to which snapshots are being sent.
func (s *Sender) Sending() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.sending)
}

// close ends all transfers and refuses new ones.
func (s *Sender) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.closed = true
	for _, o := range s.mu.sending {
		_ = o.Source.Close()
	}
}

// openSource takes a view of the current store for a snapshot. The view holds the store until it is closed.
func (s *Sender) openSource(id uint64) (source *snapshot.Source, err error) {
	err = s.c.WithStore(func(db *store.DB) error {
		source, err = snapshot.Open(db, id)
		return err
	})
	return source, err
}

// termsThrough returns the Context for a snapshot whose last entry has the given index.
func (s *Sender) termsThrough(last ident.Index) (encoded []byte, err error) {
	err = s.c.WithStore(func(db *store.DB) error {
		bounds, err := db.TermBounds()
		// The receiver keeps the list. Later entries may never reach it, if it is forced to begin a new cluster.
		encoded = slices.DeleteFunc(bounds, func(p ident.Position) bool { return p.Index > last }).Encode()
		return err
	})
	return encoded, err
}

// AnswerFetch answers CallSnapshot on the leader: it starts sending a snapshot to the member that asks.
func (s *Sender) AnswerFetch(from ident.MemberID, request []byte) ([]byte, error) {
	if len(request) != 9 || request[0] != callSnapshotVersion {
		return nil, errors.New("this version does not understand the snapshot request")
	}
	status := s.c.Raft()
	if !status.Leading {
		return nil, nodeerror.ErrNotLeader
	}
	id := binary.BigEndian.Uint64(request[1:])
	m := &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), Term: new(uint64(status.Term)),
		From: new(uint64(s.c.Identity.Member)), To: new(uint64(from)),
	}
	return nil, s.start(m, id)
}

// askPieces asks the receiver of a snapshot which parts of it (pieces) after a
// key it has kept from an interrupted transfer, so that they need not be sent
// again. A receiver that refuses the call has none.
func (s *Sender) askPieces(to ident.MemberID, id uint64, after []byte) ([]snapshot.Piece, error) {
	request := append(binary.BigEndian.AppendUint64([]byte{callPiecesVersion}, id), after...)
	var err error
	for range piecesAttempts {
		ctx, cancel := context.WithTimeout(context.Background(), piecesTimeout)
		var answer []byte
		answer, err = s.c.Call(ctx, to, CallPieces, request)
		cancel()
		if err == nil {
			return snapshot.DecodePieces(answer, after)
		}
		if _, refused := errors.AsType[*transport.RemoteError](err); refused {
			return nil, nil
		}
		_ = clock.Sleep(s.c.Life, s.c.Clock, time.Second) // a member that stops tries again at once
	}
	return nil, err
}
