package server

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/testkit/memnet"
)

// These tests run package locks on the real handlers of keys and leases.

const (
	lockMethod     = "/v3lockpb.Lock/Lock"
	unlockMethod   = "/v3lockpb.Lock/Unlock"
	campaignMethod = "/v3electionpb.Election/Campaign"
	resignMethod   = "/v3electionpb.Election/Resign"
)

func lockRequest(name string, lease int64) []byte {
	return command.AppendNumber(command.AppendBytes(nil, 1, []byte(name)), 2, lease)
}

// contenders returns a server with the leases 1 to 3, which compete for a lock.
func contenders(t *testing.T, n Node, apply func(command.Command) (machine.Reply, error)) *Server {
	t.Helper()
	for id := range ident.LeaseID(3) {
		grant := command.AppendLeaseGrant(nil, &command.LeaseGrant{ID: id + 1, TTL: 60})
		if r, err := apply(command.Command{Kind: command.KindLeaseGrant, Payload: grant}); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	return New(n, Options{})
}

// mustLock acquires the lock for a lease.
func mustLock(t *testing.T, s *Server, lease int64) {
	t.Helper()
	soon, end := context.WithTimeout(t.Context(), 5*time.Second)
	defer end()
	if _, err := s.byName[lockMethod].unary(soon, lockRequest("l", lease)); err != nil {
		t.Fatalf("lease %d does not get the lock: %v", lease, err)
	}
}

// mustNotLock fails the test if a lease acquires the lock.
func mustNotLock(t *testing.T, s *Server, lease int64) {
	t.Helper()
	soon, end := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer end()
	if _, err := s.byName[lockMethod].unary(soon, lockRequest("l", lease)); err == nil {
		t.Errorf("lease %d has the lock that another has", lease)
	}
}

// mustUnlock deletes the key of a lease.
func mustUnlock(t *testing.T, s *Server, key string) {
	t.Helper()
	if _, err := s.byName[unlockMethod].unary(t.Context(), protowire.AppendBytes([]byte{1<<3 | 2}, []byte(key))); err != nil {
		t.Fatal(err)
	}
}

// waiting requests the lock for lease 2 while another lease owns it. It returns when the key of
// lease 2 is written.
func waiting(t *testing.T, ctx context.Context, s *Server, n *appliedNode) <-chan error {
	t.Helper()
	before, done := n.KV().Revision(), make(chan error, 1)
	go func() { _, err := s.byName[lockMethod].unary(ctx, lockRequest("l", 2)); done <- err }()
	for n.KV().Revision() == before {
		time.Sleep(time.Millisecond)
	}
	return done
}

// A lease that gives up waiting and then acquires the lock at another member keeps it, however late
// the key of the first attempt is cleared away.
func TestLockAgain(t *testing.T) { memnet.Virtual(t, testLockAgain) }

func testLockAgain(t *testing.T) {
	n := newAppliedNode(t)
	s := contenders(t, n, n.apply)
	mustLock(t, s, 1)
	first, leave := context.WithCancel(t.Context())
	left := waiting(t, first, s, n)
	late, gate := make(chan struct{}), make(chan struct{})
	n.before = func(c *command.Command) {
		if c.Kind == command.KindTxn { // the transaction that deletes the key is slow
			n.before = nil
			close(late)
			<-gate
		}
	}
	leave()
	<-late
	mustUnlock(t, s, "l/1")
	other := New(n, Options{})
	mustLock(t, other, 2)
	close(gate)
	if err := <-left; err == nil {
		t.Error("who has left has got the lock")
	}
	mustNotLock(t, s, 3)
	// The lease also keeps the lock if it requests the lock again and gives up.
	gone, leave := context.WithCancel(t.Context())
	n.before = func(*command.Command) { n.before = nil; leave() }
	if _, err := other.byName[lockMethod].unary(gone, lockRequest("l", 2)); err == nil {
		t.Error("who has left gets an answer")
	}
	mustNotLock(t, s, 3)
}

// The attempts of one lease run one after another. An attempt that gives up does not delete the key
// of the next one.
func TestLockAttemptsFollow(t *testing.T) { memnet.Virtual(t, testLockAttemptsFollow) }

func testLockAttemptsFollow(t *testing.T) {
	n := newAppliedNode(t)
	s := contenders(t, n, n.apply)
	mustLock(t, s, 1)
	ctx, leave := context.WithCancel(t.Context())
	left := waiting(t, ctx, s, n)
	stayed := make(chan error, 1)
	go func() { _, err := s.byName[lockMethod].unary(t.Context(), lockRequest("l", 2)); stayed <- err }()
	mustNotLock(t, s, 2) // a third attempt waits for its turn and gives up
	leave()
	if err := <-left; err == nil {
		t.Error("who has left has got the lock")
	}
	mustUnlock(t, s, "l/1")
	if err := <-stayed; err != nil {
		t.Errorf("who has stayed does not get the lock: %v", err)
	}
	mustNotLock(t, s, 3)
}

// If two attempts of a lease at two members both give up, no key remains.
func TestLockLeftTwice(t *testing.T) { memnet.Virtual(t, testLockLeftTwice) }

func testLockLeftTwice(t *testing.T) {
	n := newAppliedNode(t)
	s := contenders(t, n, n.apply)
	mustLock(t, s, 1)
	a, leaveA := context.WithCancel(t.Context())
	b, leaveB := context.WithCancel(t.Context())
	doneA, doneB := waiting(t, a, s, n), waiting(t, b, New(n, Options{}), n)
	leaveA()
	<-doneA
	leaveB()
	mustUnlock(t, s, "l/1")
	<-doneB
	mustLock(t, s, 3)
}

// leaver is a node whose caller gives up while a transaction is in progress.
type leaver struct {
	*appliedNode
	leave func()
}

func (l *leaver) Propose(ctx context.Context, c command.Command) (machine.Reply, error) {
	r, err := l.apply(c)
	if l.leave != nil && c.Kind == command.KindTxn {
		l.leave()
		l.leave = nil
		if ctx.Err() != nil {
			return machine.Reply{}, ctx.Err()
		}
	}
	return r, err
}

// A caller that gives up before it knows whether its key was written leaves no key.
func TestLockLeavesEarly(t *testing.T) {
	n := &leaver{appliedNode: newAppliedNode(t)}
	s := contenders(t, n, n.apply)
	for _, ask := range []func(context.Context, []byte) (*answer, error){s.byName[lockMethod].unary, s.byName[campaignMethod].unary} {
		ctx, cancel := context.WithCancel(t.Context())
		n.leave = cancel
		if _, err := ask(ctx, lockRequest("l", 1)); err == nil {
			t.Fatal("no error")
		}
		mustLock(t, s, 2)
		mustUnlock(t, s, "l/2")
	}
}

// A campaign without a value clears the value that the last one proclaimed. A lock does not change
// the value.
func TestContendAgain(t *testing.T) {
	n := newAppliedNode(t)
	s := contenders(t, n, n.apply)
	campaign := func(value string) []byte { return command.AppendBytes(lockRequest("l", 1), 3, []byte(value)) }
	for _, step := range []struct {
		do      func(context.Context, []byte) (*answer, error)
		request []byte
		want    string
	}{{s.byName[campaignMethod].unary, campaign("one"), "one"}, {s.byName[lockMethod].unary, lockRequest("l", 1), "one"}, {s.byName[campaignMethod].unary, campaign(""), ""}} {
		if _, err := step.do(t.Context(), step.request); err != nil {
			t.Fatal(err)
		}
		var have pb.RangeResponse
		if err := s.callOwn(t.Context(), pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("l/1")}, &have); err != nil {
			t.Fatal(err)
		}
		if got := string(have.Kvs[0].Value); got != step.want {
			t.Errorf("the value is %q, not %q", got, step.want)
		}
	}
}

// leaderless is a node whose cluster has no leader for a while.
type leaderless struct {
	*appliedNode
	without atomic.Bool
}

func (l *leaderless) Propose(_ context.Context, c command.Command) (machine.Reply, error) {
	if l.without.Load() {
		return machine.Reply{}, node.ErrTimeout
	}
	return l.apply(c)
}

// givenUp leaves the lock to lease 1, after the waiting lease has given up during trouble.
func givenUp(t *testing.T, s *Server, n *appliedNode, trouble func()) {
	t.Helper()
	mustLock(t, s, 1)
	ctx, leave := context.WithCancel(t.Context())
	left := waiting(t, ctx, s, n)
	trouble()
	leave()
	if err := <-left; err == nil {
		t.Fatal("no error")
	}
}

// A client that gives up waiting for a lock while there is no leader does not block the lock
// afterwards.
func TestLockLeftWithoutLeader(t *testing.T) { memnet.Virtual(t, testLockLeftWithoutLeader) }

func testLockLeftWithoutLeader(t *testing.T) {
	n := &leaderless{appliedNode: newAppliedNode(t)}
	s := contenders(t, n, n.apply)
	givenUp(t, s, n.appliedNode, func() { n.without.Store(true) })
	n.without.Store(false)
	mustUnlock(t, s, "l/1")
	mustLock(t, s, 3)
}

// hiccup is a node that refuses one command.
type hiccup struct {
	*appliedNode
	err error
}

func (l *hiccup) Propose(_ context.Context, c command.Command) (machine.Reply, error) {
	if err := l.err; err != nil {
		l.err = nil
		return machine.Reply{}, err
	}
	return l.apply(c)
}

// A client that gives up waiting for a lock while the member is busy does not block the lock.
func TestLockLeftBusy(t *testing.T) { memnet.Virtual(t, testLockLeftBusy) }

func testLockLeftBusy(t *testing.T) {
	n := &hiccup{appliedNode: newAppliedNode(t)}
	s := contenders(t, n, n.apply)
	givenUp(t, s, n.appliedNode, func() { n.err = node.ErrTooManyRequests })
	mustUnlock(t, s, "l/1")
	mustLock(t, s, 3)
}

// An attempt that follows one that was abandoned without a leader does not mistake the old key for
// one that the lease has won with.
func TestLockLeftAgain(t *testing.T) { memnet.Virtual(t, testLockLeftAgain) }

func testLockLeftAgain(t *testing.T) {
	n := &leaverless{leaderless: leaderless{appliedNode: newAppliedNode(t)}}
	s := contenders(t, n, n.apply)
	givenUp(t, s, n.appliedNode, func() { n.without.Store(true) })
	n.without.Store(false)
	mustUnlock(t, s, "l/1")
	again, leave := context.WithCancel(t.Context())
	n.leave.Store(&leave)
	if _, err := s.byName[lockMethod].unary(again, lockRequest("l", 2)); err == nil {
		t.Fatal("no error")
	}
	mustLock(t, s, 3)
}

// leaverless is a leaderless node whose caller gives up after its proposal.
type leaverless struct {
	leaderless
	leave atomic.Pointer[context.CancelFunc]
}

func (l *leaverless) Propose(ctx context.Context, c command.Command) (machine.Reply, error) {
	r, err := l.leaderless.Propose(ctx, c)
	if leave := l.leave.Swap(nil); leave != nil {
		(*leave)()
	}
	return r, err
}

// A lock that a lease has won at another member is not lost through an attempt whose write had an
// unknown outcome.
func TestHeldLockStays(t *testing.T) { memnet.Virtual(t, testHeldLockStays) }

func testHeldLockStays(t *testing.T) {
	n := newAppliedNode(t)
	first := contenders(t, &hiccup{appliedNode: n, err: node.ErrTimeoutLeaderLoss}, n.apply)
	if _, err := first.byName[lockMethod].unary(t.Context(), lockRequest("l", 2)); err == nil {
		t.Fatal("no error")
	}
	other := New(n, Options{})
	mustLock(t, other, 2)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // a deletion would be repeated every second
	defer cancel()
	if _, err := other.byName[lockMethod].unary(ctx, lockRequest("l", 3)); err == nil {
		t.Error("another lease gets it too")
	}
}

// A client that tries again while the key of its last attempt cannot be deleted gets an error, and
// does not wait for ever.
func TestLockBehindAHeldKey(t *testing.T) { memnet.Virtual(t, testLockBehindAHeldKey) }

func testLockBehindAHeldKey(t *testing.T) {
	n := &leaderless{appliedNode: newAppliedNode(t)}
	s := contenders(t, n, n.apply)
	givenUp(t, s, n.appliedNode, func() { n.without.Store(true) })
	if _, err := s.byName[lockMethod].unary(t.Context(), lockRequest("l", 2)); err == nil || !strings.Contains(err.Error(), "timed out") {
		t.Errorf("he is told %v", err)
	}
	n.without.Store(false)
	mustUnlock(t, s, "l/1")
	mustLock(t, s, 3) // once the key is deleted
}

// slowLink is a node whose commands each wait for a value from pass.
type slowLink struct {
	*appliedNode
	pass chan struct{}
}

func (l *slowLink) Propose(_ context.Context, c command.Command) (machine.Reply, error) {
	<-l.pass
	return l.apply(c)
}

// deliver lets one command pass, and waits until everybody has reacted.
func (l *slowLink) deliver() {
	l.pass <- struct{}{}
	synctest.Wait()
}

// abandoned makes a call at a member behind a slow link, and gives it up before its first command has arrived.
func abandoned(t *testing.T, n *appliedNode, method string, request []byte) *slowLink {
	link := &slowLink{n, make(chan struct{})}
	ctx, leave := context.WithCancel(t.Context())
	go func() { _, _ = New(link, Options{}).byName[method].unary(ctx, request) }()
	synctest.Wait()
	leave()
	return link
}

// A late Campaign changes neither the value nor the place of its retry.
func TestLateCampaign(t *testing.T) {
	memnet.Virtual(t, func(t *testing.T) {
		n := newAppliedNode(t)
		s := contenders(t, n, n.apply)
		mustLock(t, s, 1)
		link := abandoned(t, n, campaignMethod, command.AppendBytes(lockRequest("l", 2), 3, []byte("old")))
		retry := waiting(t, t.Context(), s, n)
		before := n.KV().Revision()
		close(link.pass)
		if synctest.Wait(); n.KV().Revision() != before {
			t.Error("the abandoned call has written the key of its retry")
		}
		mustUnlock(t, s, "l/1")
		if err := <-retry; err != nil {
			t.Error(err)
		}
	})
}

// The member of the first call learns only after its write that the caller has left. The retry gets and keeps the
// lock, whether the late deletion comes before or after its turn.
func TestLateAttempt(t *testing.T) {
	for _, deletesFirst := range []bool{false, true} {
		memnet.Virtual(t, func(t *testing.T) {
			n := newAppliedNode(t)
			s := contenders(t, n, n.apply)
			mustLock(t, s, 1)
			link := &slowLink{n, make(chan struct{})}
			first, leave := context.WithCancel(t.Context())
			go func() { _, _ = New(link, Options{}).byName[lockMethod].unary(first, lockRequest("l", 2)) }()
			retry := waiting(t, t.Context(), s, n)
			link.deliver()
			link.deliver()
			leave()
			synctest.Wait()
			if deletesFirst {
				link.deliver()
			}
			mustUnlock(t, s, "l/1")
			if err := <-retry; err != nil {
				t.Errorf("the retry fails: %v", err)
			}
			close(link.pass)
			mustNotLock(t, s, 3)
		})
	}
}

// A late Unlock or Resign does not delete a key that the lease has won again.
func TestLateRelease(t *testing.T) {
	memnet.Virtual(t, func(t *testing.T) {
		n := newAppliedNode(t)
		s := contenders(t, n, n.apply)
		before := n.KV().Revision()
		mustLock(t, s, 1)
		if n.KV().Revision() != before+1 {
			t.Errorf("an uncontended lock takes the revision from %d to %d", before, n.KV().Revision())
		}
		const releaseWindow = time.Second // for which a member believes that its caller waits
		key := []byte("l/1")
		leader := command.AppendNumber(command.AppendBytes(nil, 2, key), 3, int64(before+1)) // a LeaderKey
		unlock := abandoned(t, n, unlockMethod, command.AppendBytes(nil, 1, key))
		resign := abandoned(t, n, resignMethod, command.AppendBytes(nil, 1, leader))
		unnoticed := &slowLink{n, make(chan struct{})} // its member never learns that the caller has left
		go func() {
			_, _ = New(unnoticed, Options{}).byName[unlockMethod].unary(t.Context(), command.AppendBytes(nil, 1, key))
		}()
		synctest.Wait()
		mustLock(t, s, 1)
		time.AfterFunc(releaseWindow, func() { close(unnoticed.pass) })
		close(unlock.pass)
		close(resign.pass)
		time.Sleep(releaseWindow)
		mustNotLock(t, s, 2)
	})
}

// A waiter whose key another client deletes fails, and does not queue again.
func TestWaiterLosesItsKey(t *testing.T) {
	memnet.Virtual(t, func(t *testing.T) {
		n := newAppliedNode(t)
		s := contenders(t, n, n.apply)
		mustLock(t, s, 1)
		done := waiting(t, t.Context(), s, n)
		mustUnlock(t, s, "l/2")
		if err := <-done; err == nil || !strings.Contains(err.Error(), "mutex: session is expired") {
			t.Errorf("the waiter gets %v", err)
		}
	})
}
