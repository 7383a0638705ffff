package server

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/cluster/node"
	"holdfast/internal/config"
	"holdfast/internal/lib/ident"
	"holdfast/internal/testkit/virtualtime"
)

// cutOffNode is a node whose view of the quorum a test decides.
type cutOffNode struct {
	Node
	leader    atomic.Uint64
	learner   bool
	corrupt   bool
	readIndex func(context.Context) error
}

func (n *cutOffNode) Status() node.Status {
	return node.Status{Leader: ident.MemberID(n.leader.Load()), Learner: n.learner}
}
func (n *cutOffNode) Corrupt() bool                       { return n.corrupt }
func (n *cutOffNode) ReadIndex(ctx context.Context) error { return n.readIndex(ctx) }

// TestCheckWithoutQuorum: the right password of root is accepted only by a member that has no quorum and trusts its state.
func TestCheckWithoutQuorum(t *testing.T) {
	users := newWorld(t, Options{}).node
	silence := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	for name, x := range map[string]struct {
		node   *cutOffNode
		leader uint64
		want   error
	}{
		"a voter without a leader":         {&cutOffNode{}, 0, nil},
		"a voter with a leader":            {&cutOffNode{}, 1, errLoginPossible},
		"a member in quarantine":           {&cutOffNode{corrupt: true}, 0, rpctypes.ErrGRPCCorrupt},
		"a learner whose leader is silent": {&cutOffNode{learner: true, readIndex: silence}, 1, nil},
		"a learner whose leader answers":   {&cutOffNode{learner: true, readIndex: func(context.Context) error { return nil }}, 1, errLoginPossible},
		"a learner that is busy":           {&cutOffNode{learner: true, readIndex: func(context.Context) error { return node.ErrTooManyRequests }}, 1, errLoginPossible},
	} {
		x.node.Node = users
		x.node.leader.Store(x.leader)
		s := New(x.node, Options{Settings: config.Config{BcryptCost: 4}})
		virtualtime.Test(t, func(t *testing.T) {
			if err := s.checkWithoutQuorum(t.Context(), "root", "root"); !errors.Is(err, x.want) {
				t.Errorf("%s: %v, want %v", name, err, x.want)
			}
		})
	}
}

// TestCheckWithoutQuorumWaitsItsTurn: the checks wait in the bounded queue of logins, and one that has waited until the quorum
// has returned is refused.
func TestCheckWithoutQuorumWaitsItsTurn(t *testing.T) {
	n := &cutOffNode{Node: newWorld(t, Options{}).node}
	s := New(n, Options{Settings: config.Config{BcryptCost: 4}})
	virtualtime.Test(t, func(t *testing.T) {
		s.passwords.queue.free = 0 // logins have all processors
		flood, end := context.WithCancel(t.Context())
		right, wrong := make(chan error, 1), make(chan error, maxPasswordsWaiting)
		go func() { right <- s.checkWithoutQuorum(t.Context(), "root", "root") }()
		for range maxPasswordsWaiting {
			go func() { wrong <- s.checkWithoutQuorum(flood, "alice", "guess") }()
		}
		if synctest.Wait(); len(wrong) != 1 || !errors.Is(<-wrong, rpctypes.ErrGRPCRequestTooManyRequests) {
			t.Error("one check more than the queue holds was not refused")
		}
		end()
		synctest.Wait()
		n.leader.Store(1)
		s.passwords.queue.leave(account{}, true)
		if err := <-right; !errors.Is(err, errLoginPossible) {
			t.Errorf("after the quorum has returned: %v", err)
		}
	})
}
