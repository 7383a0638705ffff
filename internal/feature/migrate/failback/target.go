package failback

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"holdfast/internal/feature/migrate/source"
)

// A return moves the cluster's keys back to an etcd. A fence is the alarm CORRUPT for a member that does not exist.

const (
	callTimeout = 10 * time.Second // for one request
	planTimeout = time.Minute      // for all questions about one revision
	warnAfter   = 2 * time.Second  // for which a step may fail before the user is told
	retryPause  = 50 * time.Millisecond
)

// target is a connection to the etcd that gets the keys.
type target struct {
	*clientv3.Client
	kv             pb.KVClient // like auth, it sends its requests through Invoke
	auth           pb.AuthClient
	user, password string // both "" if the certificate names the user
	cluster        uint64
	version        string                    // such as 3.5.21
	enabled        bool                      // authentication, when the connection was made
	confirmed      atomic.Pointer[time.Time] // when the etcd last had the user of a replayer
}

// ForeignError means that the target has made a revision by itself, or that somebody else has.
type ForeignError struct{ Revision int64 }

func (e *ForeignError) Error() string {
	return fmt.Sprintf("the etcd has made revision %d by itself: somebody else has written there, or a lease has expired. Nothing has happened to this cluster. %s",
		e.Revision, SeeBackBySnapshot)
}

// handshake asks the target who it is.
func (t *target) handshake(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	s, err := pb.NewMaintenanceClient(t.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return rpctypes.Error(err)
	}
	if s.Leader == 0 {
		return errors.New("it has no leader")
	}
	t.cluster, t.version = s.Header.ClusterId, s.Version
	return nil
}

// takesHashes reports whether the target takes a password as its hash. An etcd 3.4 would take it as text.
func (t *target) takesHashes() bool { return !strings.HasPrefix(t.version, "3.4.") }

func latestRevision(ctx context.Context, c *clientv3.Client) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	a, err := c.Get(ctx, "\x00", clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return a.Header.Revision, nil
}

// alarms returns the alarms that a return may clear. One is CORRUPT for a member that does not exist. That stops
// all writes of an etcd, and is how a cluster that takes over closes it. The other is NOSPACE, which an operator
// cannot clear safely: "alarm disarm" lowers the fence too. Other alarms are an error.
func (t *target) alarms(ctx context.Context) ([]*pb.AlarmMember, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	alarms, err := t.AlarmList(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the alarms of the etcd: %w", err)
	}
	members, err := t.MemberList(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the members of the etcd: %w", err)
	}
	for _, a := range alarms.Alarms {
		if !isFull(a) && (a.Alarm != pb.AlarmType_CORRUPT || slices.ContainsFunc(members.Members, func(m *pb.Member) bool { return m.ID == a.MemberID })) {
			return nil, fmt.Errorf("the etcd has the alarm %v for its member %x: repair it first", a.Alarm, a.MemberID)
		}
	}
	return alarms.Alarms, nil
}

func isFull(a *pb.AlarmMember) bool { return a.Alarm == pb.AlarmType_NOSPACE }

// minRoom is how many bytes a target that was full must have free.
const minRoom = 1 << 20

// checkRoom returns an error if a fenced target with the alarm NOSPACE is still full. A return would fail there after
// the cluster has stopped renewing the target's leases. An etcd compares a request with its quota before it looks at
// the fence, so a transaction that can never write tells. Without a fence the alarm itself would refuse it.
func (t *target) checkRoom(ctx context.Context, alarms []*pb.AlarmMember) error {
	fenced := slices.ContainsFunc(alarms, func(a *pb.AlarmMember) bool { return !isFull(a) })
	if !fenced || !slices.ContainsFunc(alarms, isFull) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	never := clientv3.Compare(clientv3.Version("\x00"), "<", 0)
	_, err := t.Txn(ctx).If(never).Then(clientv3.OpPut("\x00", strings.Repeat("x", minRoom))).Commit()
	if errors.Is(err, rpctypes.ErrNoSpace) {
		return fmt.Errorf("nothing was changed at the etcd: %w", err)
	}
	return nil
}

// lowerFences lets the target accept writes of who may log in. It fails if the target is full.
func (t *target) lowerFences(ctx context.Context) error {
	alarms, err := t.alarms(ctx)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(alarms, isFull) {
		return rpctypes.ErrNoSpace
	}
	return t.disarm(ctx, alarms)
}

// disarm clears alarms. The target must be closed to other clients.
func (t *target) disarm(ctx context.Context, alarms []*pb.AlarmMember) error {
	for _, a := range alarms {
		asked, cancel := context.WithTimeout(ctx, callTimeout)
		_, err := t.AlarmDisarm(asked, (*clientv3.AlarmMember)(a))
		cancel()
		if err != nil {
			return fmt.Errorf("let the etcd accept changes: %w", err)
		}
	}
	return nil
}

// call sends one request to either side, within callTimeout. Errors of etcd's API become those of rpctypes.
func call[Q, A any](ctx context.Context, method func(context.Context, Q, ...grpc.CallOption) (A, error), request Q) (A, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	a, err := method(ctx, request, grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(math.MaxInt32))
	return a, rpctypes.Error(err)
}

// do is call for a request whose answer is not needed. The errors in fine count as success.
func do[Q, A any](ctx context.Context, method func(context.Context, Q, ...grpc.CallOption) (A, error), request Q, fine ...error) error {
	if _, err := call(ctx, method, request); !source.Is(err, fine...) {
		return err
	}
	return nil
}
