package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"holdfast/internal/lib/ident"
)

// Refetch: a member whose state is not trusted gets the leader's state, although its log lacks
// nothing. The snapshot may be older than what the member has applied. The entries that follow it
// in the log are then applied to the new store before that replaces the old one.

// CallSnapshot is the peer call that asks the leader for a snapshot. The request is the version of
// the format (1 byte: 1) and the id for the snapshot (8 bytes, big endian). The answer is empty.
const CallSnapshot = "snapshot"

const callSnapshotVersion = 1

// ErrRefetch means that the leader's state could not be adopted. The member keeps its own.
var ErrRefetch = errors.New("the state of the leader could not be fetched")

// refetch is a request of this member for a snapshot.
type refetch struct {
	id      uint64
	from    ident.MemberID
	inPlace bool
	offered atomic.Bool // it was offered; from then on the transport completes it or gives it up
	once    sync.Once
	done    chan error
}

// snapshotOfferTimeout is how long the leader may take to offer a snapshot that it has promised. The
// leader may have stopped in the meantime.
const snapshotOfferTimeout = 30 * time.Second

// finish passes the outcome to the waiting Refetch. Only the first call counts. r is nil for a snapshot that raft has asked for.
func (r *refetch) finish(err error) {
	if r != nil {
		r.once.Do(func() { r.done <- err })
	}
}

// Refetch replaces this member's state by the leader's and returns when that is adopted. In the
// meantime the member continues to store the log, to vote, and to apply entries unless SetDiscarding
// forbids it. The log is not truncated. The errors are ErrNoLeader, ErrTooManyRequests if another
// Refetch is running, ErrRefetch with the reason, ErrStopped, and that of ctx.
func (s *Snapshots) Refetch(ctx context.Context) error { return s.refetch(ctx, false) }

// errNotSent means that the leader has not agreed to send a snapshot.
var errNotSent = errors.New("no snapshot was sent by member")

// refetch is Refetch. inPlace says that the old store has made room already; see inplace.go.
func (s *Snapshots) refetch(ctx context.Context, inPlace bool) error {
	n := s.node
	status := n.Status()
	switch {
	case n.Stores == nil:
		return fmt.Errorf("%w: %w", ErrRefetch, errNoStores)
	case status.Leader == 0:
		return ErrNoLeader
	case status.Leader == n.Identity.Member:
		return fmt.Errorf("%w: this member is the leader; transfer leadership to another member first", ErrRefetch)
	}
	s.mu.Lock()
	if s.mu.refetch != nil {
		s.mu.Unlock()
		return fmt.Errorf("%w: the state is being fetched already", ErrTooManyRequests)
	}
	r := &refetch{id: s.newID(), from: status.Leader, inPlace: inPlace, done: make(chan error, 1)}
	s.mu.refetch = r
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		s.mu.refetch = nil
		s.mu.Unlock()
	}()
	request := binary.BigEndian.AppendUint64([]byte{callSnapshotVersion}, r.id)
	if _, err := n.Transport.Call(ctx, r.from, CallSnapshot, request); err != nil {
		return fmt.Errorf("%w: %w %v: %w", ErrRefetch, errNotSent, r.from, err)
	}
	late := n.Clock.NewTimer(snapshotOfferTimeout)
	defer late.Stop()
	for {
		select {
		case err := <-r.done:
			if err != nil {
				return fmt.Errorf("%w: %w", ErrRefetch, err)
			}
			return nil
		case <-late.C():
			if !r.offered.Load() {
				return fmt.Errorf("%w: member %v agreed to send it %v ago and has sent nothing; try again", ErrRefetch, r.from, snapshotOfferTimeout)
			}
		case <-ctx.Done():
			return ctx.Err()
		case <-n.stop:
			return ErrStopped
		}
	}
}

// refetching reports whether a requested snapshot is on its way. The log must not be truncated
// then, because it has to continue that snapshot.
func (s *Snapshots) refetching() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.refetch != nil
}

// answerFetch answers CallSnapshot on the leader: it starts sending a snapshot to the member that asks.
func (s *Snapshots) answerFetch(from ident.MemberID, request []byte) ([]byte, error) {
	if len(request) != 9 || request[0] != callSnapshotVersion {
		return nil, errors.New("this version does not understand the snapshot request")
	}
	status := s.node.Status()
	if !status.Leading {
		return nil, ErrNotLeader
	}
	id := binary.BigEndian.Uint64(request[1:])
	m := &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: new(uint64(s.node.Identity.Member)), To: new(uint64(from)), Term: new(uint64(status.Term))}
	return nil, s.start(m, id)
}

// adoptFetched installs a snapshot that this member has requested to replace its untrusted state. raft did
// not need it, so the log is kept, and must contain the snapshot's last entry. It runs on the log's writer,
// so the log does not change meanwhile.
func (w *writer) adoptFetched(in *incomingSnapshot) error {
	n := w.node
	if _, err := n.Snapshots.claim(in.at); err != nil {
		return err
	}
	if term, err := n.Replica.Log().Term(in.at.Index); err == nil && term == in.at.Term {
		return w.install(in, true)
	}
	err := fmt.Errorf("the log does not continue the snapshot at entry %d of term %d; try again", in.at.Index, in.at.Term)
	n.Logger.Warn("the state of the leader cannot be installed", zap.Error(err))
	in.refetch.finish(err)
	in.drop()
	return nil
}
