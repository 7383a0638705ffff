package failback

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/throttle"
)

// # One replayer at a time
//
// The replayer is the process that changes the target, the etcd that the cluster's keys move back to. It does so as
// a user of its own, and first deletes the users of all earlier replayers. An etcd checks the user when it applies a
// request, so it refuses an earlier replayer from then on, also a request that is on its way. A new password would
// not do: an etcd keeps some tokens of the old one, and a certificate needs none.
//
// An etcd that is opened without authentication refuses nobody. So a replayer sends nothing unless the target has
// just confirmed its user, and authentication stays enabled until all such confirmations are too old.

const (
	confirmedFor = 500 * time.Millisecond // for which a replayer relies on a confirmation of its user
	// takeOverAfter is how long the cluster gets no report of a replayer before it counts as ended.
	takeOverAfter = 5 * time.Second
)

// replayerName matches the users of replayers. The name is a part of each request, so it is no longer than "root".
var replayerName = lazy.Regexp(`^~[A-Z2-7]{3}$`)

var errSuperseded = errors.New("another process has taken over the etcd")

// claim makes this process the only one that can change the target etcd. It adds a user with a random name and the role root,
// logs in as that, and deletes the users of earlier claims. etcd checks the user when it applies a request, so no earlier request
// can take effect afterwards, not even one of this process.
func (r *run) claim(ctx context.Context) error {
	name, password := "~"+rand.Text()[:3], rand.Text()
	err := do(ctx, r.target.auth.UserAdd, &pb.AuthUserAddRequest{Name: name, Password: password})
	if errors.Is(err, rpctypes.ErrUserAlreadyExist) {
		return r.claim(ctx)
	}
	if err == nil {
		err = do(ctx, r.target.auth.UserGrantRole, &pb.AuthUserGrantRoleRequest{User: name, Role: root})
	}
	var t *target
	if err == nil {
		t, err = r.awaitLogin(ctx, name, password)
	}
	if err == nil {
		r.use(t)
		err = r.deleteReplayers(ctx)
	}
	if err == nil {
		r.reached, err = latestRevision(ctx, t.Client)
	}
	if err != nil {
		return fmt.Errorf("lock earlier requests out of the etcd: %w", err)
	}
	r.unanswered = false
	return nil
}

// settle makes sure that no request whose answer was lost can still arrive.
func (r *run) settle(ctx context.Context) error {
	if !r.unanswered {
		return nil
	}
	return r.claim(ctx)
}

// replayers returns the users of replayers at the target.
func (t *target) replayers(ctx context.Context) ([]string, error) {
	list, err := call(ctx, t.auth.UserList, &pb.AuthUserListRequest{})
	return slices.DeleteFunc(list.GetUsers(), func(name string) bool { return !replayerName().MatchString(name) }), err
}

// deleteReplayers deletes the users of all replayers but that of the connection.
func (r *run) deleteReplayers(ctx context.Context) error {
	names, err := r.target.replayers(ctx)
	for _, name := range names {
		if name != r.target.user && err == nil {
			err = do(ctx, r.target.auth.UserDelete, &pb.AuthUserDeleteRequest{Name: name}, rpctypes.ErrUserNotFound)
			r.deleted = time.Now()
		}
	}
	return err
}

// outlastReplayers waits until no replayer whose user this process has deleted relies on a confirmation.
func (r *run) outlastReplayers(ctx context.Context) {
	throttle.Sleep(ctx, time.Until(r.deleted.Add(2*confirmedFor)))
}

// confirm checks that the temporary user of this connection still exists at the etcd, and records the time. It returns
// errSuperseded if another process has deleted the user to take over. A connection as root needs no check.
func (t *target) confirm(ctx context.Context) error {
	if !replayerName().MatchString(t.user) {
		return nil
	}
	asked := time.Now()
	switch err := do(ctx, pb.NewAuthClient(t.ActiveConnection()).UserGet, &pb.AuthUserGetRequest{Name: t.user}); {
	case loginRefused(err):
		return errSuperseded
	case err != nil:
		return err
	}
	t.confirmed.Store(&asked)
	return nil
}

// confirmedWithin reports whether the user was confirmed within d. Only the wall clock runs while a machine is suspended.
func (t *target) confirmedWithin(d time.Duration) bool {
	at := t.confirmed.Load()
	return at != nil && max(time.Since(*at), time.Since(at.Round(0))) < d
}

// Invoke sends a request to the etcd. A connection with a temporary user first checks that the user still exists, unless it did
// within confirmedFor: another process may have taken over and be about to disable authentication, after which the etcd would
// refuse nothing.
func (t *target) Invoke(ctx context.Context, method string, request, reply any, o ...grpc.CallOption) error {
	for replayerName().MatchString(t.user) && !t.confirmedWithin(confirmedFor) {
		if err := t.confirm(ctx); err != nil {
			return err
		}
	}
	asked := time.Now()
	err := t.ActiveConnection().Invoke(ctx, method, request, reply, o...)
	// Authentication is still enabled this soon, so a transaction that was accepted is a confirmation too.
	if err == nil && method == pb.KV_Txn_FullMethodName && t.confirmedWithin(2*confirmedFor) {
		t.confirmed.Store(&asked)
	}
	return err
}

// NewStream completes grpc.ClientConnInterface. No stream changes keys.
func (t *target) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, o ...grpc.CallOption) (grpc.ClientStream, error) {
	return t.ActiveConnection().NewStream(ctx, d, method, o...)
}

// heartbeat reports to the cluster each second, which tells other failback processes that this one runs. It returns errSuperseded
// when another one has deleted this one's user at the etcd, or nil when ctx ends.
func (r *run) heartbeat(ctx context.Context) error {
	for throttle.Sleep(ctx, metadataInterval); ctx.Err() == nil; throttle.Sleep(ctx, metadataInterval) {
		asked, cancel := context.WithTimeout(ctx, takeOverAfter)
		t := r.leases.renewer.Load()
		err := t.confirm(asked)
		if err == nil {
			_, _ = r.leasesAndUsers(asked) // the next one may arrive
		}
		cancel()
		if errors.Is(err, errSuperseded) && t == r.leases.renewer.Load() && ctx.Err() == nil { // not by its own next user
			return err
		}
	}
	return nil
}

// silence returns for how long the cluster has had no report about the target, if it has had any.
func (r *run) silence(s *holdfastpb.FollowStateResponse) (d time.Duration, reported bool) {
	d = time.Duration(s.GetWayBack().GetKeptNanosecondsAgo())
	return d, d > 0 && s.WayBack.Target == r.target.cluster
}

// otherRuns reports whether another process has just reported about the target. This one must not have.
func (r *run) otherRuns(s *holdfastpb.FollowStateResponse) bool {
	d, reported := r.silence(s)
	return reported && d < takeOverAfter
}

// lookForOthers checks whether another failback process works on the same etcd, and returns the state of the cluster. With
// KeepReady this process then yields (errSuperseded). Without, it goes on to take over.
func (r *run) lookForOthers(ctx context.Context) (*holdfastpb.FollowStateResponse, error) {
	s, err := r.state(ctx)
	if err == nil {
		err = r.connect(ctx) // the target may have been closed meanwhile
	}
	switch {
	case err != nil:
		return nil, err
	case s.State == following:
		return nil, errHandedOver
	case r.otherRuns(s) && r.KeepReady:
		return nil, errSuperseded
	}
	return s, nil
}

// standBy waits while another failback process replays the revisions, and returns nil when this one may try again. With KeepReady
// that is when the other one has stopped reporting to the cluster, and otherwise after a few seconds. Once the reports are late,
// it renews the etcd's leases.
func (r *run) standBy(ctx context.Context) error {
	r.use(r.admin)
	patience := takeOverAfter + mathrand.N(time.Second) // two processes that have superseded each other must not do so again
	for began := time.Now(); ctx.Err() == nil; throttle.Sleep(ctx, metadataInterval/2) {
		if err := r.checkNotReopened(ctx); errors.Is(err, ErrReopened) {
			return err
		}
		asked, cancel := context.WithTimeout(ctx, metadataInterval)
		s, err := r.state(asked)
		cancel()
		silent, reported := r.silence(s)
		if !reported {
			silent = time.Since(began)
		}
		switch {
		case loginRefused(err), err != nil && !r.KeepReady && time.Since(began) > callTimeout:
			return err
		case s.GetState() == following:
			return errHandedOver
		case err == nil && (silent > patience || !r.KeepReady && time.Since(began) > patience):
			return nil
		case silent > metadataInterval*3/2: // before that, the replayer would take these renewals for those of clients
			_, _ = r.leases.read(ctx) // the next attempt reports what is wrong
		}
		r.Progress("standing by while another \"follow return\" works on the etcd")
	}
	return ctx.Err()
}
