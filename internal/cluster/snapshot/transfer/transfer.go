package transfer

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
)

// Member is what all parts of this package know of their member.
type Member struct {
	Identity ident.Identity
	Life     context.Context // ends when the member stops
	Clock    clock.Clock
	Logger   *zap.Logger

	Raft  func() RaftState
	Space func() space.Verdict
	NewID func() uint64 // returns an id that no run of this member has used
	// Call is transport.Transport.Call.
	Call func(ctx context.Context, to ident.MemberID, method string, request []byte) ([]byte, error)
}

// RaftState is the part of raft's state that decides about snapshots.
type RaftState struct {
	Term    ident.Term
	Leader  ident.MemberID // 0 when unknown
	Leading bool
	Commit  ident.Index
}

// checkInterval is how often Run looks for transfers that take too long, and for stores whose readers have finished.
const checkInterval = time.Second

// Run sends the snapshots that raft asks for, ends transfers that take too long, and closes and removes retired stores.
// When the member stops, it ends all transfers and returns.
func Run(s *Sender, r *Receiver) {
	st := r.c.Stores
	ticker := st.c.Clock.NewTicker(checkInterval)
	defer ticker.Stop()
	var old []*retiredStore
	defer func() {
		st.closing.Put(old...) // CloseRetired closes them
		s.close()
		r.close()
	}()
	for {
		old = slices.DeleteFunc(append(old, st.closing.Take(nil)...), st.remove)
		s.expire()
		st.expireUnfinished()
		for _, m := range s.wanted.Take(nil) {
			s.send(m)
		}
		select {
		case <-st.c.Life.Done():
			return
		case <-ticker.C():
		case <-st.closing.Wake():
		case <-s.wanted.Wake():
		}
	}
}
