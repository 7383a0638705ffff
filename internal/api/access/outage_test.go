package access

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"

	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
)

// cutOffNode is a node whose view of the quorum a test decides.
type cutOffNode struct {
	Node
	users     *auth.Store
	leader    atomic.Uint64
	learner   bool
	corrupt   bool
	readIndex func(context.Context) error
}

func (n *cutOffNode) Status() node.Status {
	return node.Status{Leader: ident.MemberID(n.leader.Load()), Learner: n.learner}
}
func (n *cutOffNode) Auth() *auth.Store                   { return n.users }
func (n *cutOffNode) Refusal() error                      { return node.ErrCorrupt }
func (n *cutOffNode) Corrupt() bool                       { return n.corrupt }
func (n *cutOffNode) ReadIndex(ctx context.Context) error { return n.readIndex(ctx) }

type auditOff struct{ Audit }

func (auditOff) ChangelogEnabled() bool { return false }

// rootOnly returns a store with authentication enabled, whose user root has the password root.
func rootOnly(t *testing.T) *auth.Store {
	hash, hashErr := bcrypt.GenerateFromPassword([]byte("root"), 4)
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem()})
	if err := errors.Join(hashErr, err); err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	root := auth.User{Name: auth.Root, Hash: hash, Roles: []string{auth.Root}}
	auth.Write(func(key, value []byte) { _ = db.Set(key, value, nil) }, true, 1, []auth.User{root}, nil)
	users, err := auth.Open(db)
	if err != nil {
		t.Fatal(err)
	}
	return users
}

// TestCheckWithoutQuorum: the right password of root is accepted only by a member that has no quorum and trusts its state.
func TestCheckWithoutQuorum(t *testing.T) {
	users := rootOnly(t)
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
		x.node.users = users
		x.node.leader.Store(x.leader)
		s := New(x.node, Options{BcryptCost: 4, Logger: zap.NewNop(), Audit: auditOff{}})
		synctest.Test(t, func(t *testing.T) {
			if err := s.CheckWithoutQuorum(t.Context(), "root", "root"); !errors.Is(err, x.want) {
				t.Errorf("%s: %v, want %v", name, err, x.want)
			}
		})
	}
}

// TestCheckWithoutQuorumWaitsItsTurn: the checks wait in the bounded queue of logins, and one that has waited until the quorum
// has returned is refused.
func TestCheckWithoutQuorumWaitsItsTurn(t *testing.T) {
	n := &cutOffNode{users: rootOnly(t)}
	s := New(n, Options{BcryptCost: 4, Logger: zap.NewNop(), Audit: auditOff{}})
	synctest.Test(t, func(t *testing.T) {
		s.passwords.queue.free = 0 // logins have all processors
		flood, end := context.WithCancel(t.Context())
		right, wrong := make(chan error, 1), make(chan error, maxPasswordsWaiting)
		go func() { right <- s.CheckWithoutQuorum(t.Context(), "root", "root") }()
		for range maxPasswordsWaiting {
			go func() { wrong <- s.CheckWithoutQuorum(flood, "alice", "guess") }()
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
