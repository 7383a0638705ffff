package failback

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/throttle"
)

// The target is the etcd that the cluster's keys move back to. It is closed to all users but root until finish opens
// it. A hold makes the cluster's writes wait for a limited time. A fence is a CORRUPT alarm that stops the target's
// writes.

// unfinished returns the error for a cluster that has handed over, while the target may accept no writes yet.
func unfinished(cause error) error {
	return fmt.Errorf("this cluster has handed over to the etcd, but the return is not finished: run this command again at once: %w", cause)
}

// handOver is the last phase of a failback. It verifies the target etcd and brings it nearly up to date. Then it pauses the
// cluster's writes for at most MaxHold, replays the rest, has the cluster commit that it follows the etcd, and opens the etcd to
// clients. If it fails before that commit, the cluster resumes its writes.
func (r *run) handOver(ctx context.Context) (result Result, err error) {
	r.Progress("comparing the hashes of all keys")
	if err := r.verifyHash(ctx); err != nil {
		return result, err
	}
	b, err := r.syncLeasesAndUsers(ctx)
	if err != nil {
		return result, err
	}
	if err := r.check(ctx); err != nil {
		return result, err
	}
	if !b.AuthEnabled {
		r.outlastReplayers(ctx)
	}
	if err := r.catchUp(ctx); err != nil {
		return result, err
	}
	r.Progress("handing the writes over to the etcd")
	began := time.Now()
	hold, err := call(ctx, r.follow.Hold, &holdfastpb.FollowHoldRequest{Target: r.target.cluster, MaxHoldNanoseconds: int64(r.MaxHold)})
	if err != nil {
		return result, fmt.Errorf("pause the writes of this cluster: %w", withoutGRPCPrefix(err))
	}
	final := hold.Header.Revision
	last, err := r.lastChanges(ctx, final, began.Add(r.MaxHold))
	if err != nil { // without an answer, the leader releases the writes when the time is over
		_ = do(context.WithoutCancel(ctx), r.follow.Release, &holdfastpb.FollowReleaseRequest{Hold: hold.Hold})
	} else if err = r.askToHandOver(ctx, hold.Hold, final); err != nil {
		switch handed, known := r.handedOver(ctx, hold.Hold); {
		case !known:
			return result, fmt.Errorf("it is unknown whether this cluster has handed over to the etcd: run this command again at once: %w", withoutGRPCPrefix(err))
		case handed:
			err = nil
		}
	}
	if err != nil {
		return result, fmt.Errorf("this cluster accepts writes again after %v: %w", time.Since(began).Round(time.Millisecond), withoutGRPCPrefix(err))
	}
	r.handed = true
	r.stopBeating()
	r.use(r.admin)
	err = r.finish(ctx, last)
	return Result{Revision: final, Held: time.Since(began), Fronts: r.fronts}, err
}

// askToHandOver has the cluster follow the target, and tells it where that is.
func (r *run) askToHandOver(ctx context.Context, hold uint64, final int64) error {
	q := &holdfastpb.FollowHandOverRequest{Hold: hold, Target: r.target.cluster, Revision: final, Endpoints: r.target.Endpoints()}
	return do(ctx, r.follow.HandOver, q)
}

// syncLeasesAndUsers gives the closed target the leases, users and roles of the cluster, and returns them.
func (r *run) syncLeasesAndUsers(ctx context.Context) (*holdfastpb.FollowBesideResponse, error) {
	b, err := r.leases.sync(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.takesUsers(accessOf(b)); err != nil {
		return nil, err
	}
	return b, r.syncAccess(ctx, accessOf(b))
}

// lastChanges gives the target the last revisions, leases and users while the writes wait, so that it lacks nothing at
// the handover. final is the cluster's last revision, and deadline the end of the hold.
func (r *run) lastChanges(ctx context.Context, final int64, deadline time.Time) (last *holdfastpb.FollowBesideResponse, err error) {
	held, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if err = r.advance(held, final); err == nil {
		last, err = r.syncLeasesAndUsers(held)
	}
	if err == nil { // a process that takes over after this waits for the end of the hold
		err = errors.Join(r.target.lowerFences(held), r.target.confirm(held))
	}
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case !time.Now().Before(deadline):
		return nil, fmt.Errorf("the etcd did not get the last changes within %v; it is at revision %d of %d: try again when there are fewer writes, or with a longer hold", r.MaxHold, r.at.Load(), final)
	}
	return last, err
}

// handedOver finds out whether a HandOver call that returned an error has taken effect all the same. The call may still be on its
// way, so handedOver releases the pause of writes (hold), after which it cannot succeed, and then reads the cluster's state.
// known is false if that fails.
func (r *run) handedOver(ctx context.Context, hold uint64) (handed, known bool) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for ; ctx.Err() == nil; throttle.Sleep(ctx, pollInterval) {
		released := do(ctx, r.follow.Release, &holdfastpb.FollowReleaseRequest{Hold: hold}) == nil
		if s, err := r.state(ctx); err == nil && (released || r.followsTarget(s)) {
			return r.followsTarget(s), true
		}
	}
	return false, false
}

// resume finishes a failback that another process has begun.
func (r *run) resume(ctx context.Context) error {
	last, err := r.leasesAndUsers(ctx)
	if err != nil {
		return unfinished(err)
	}
	r.leases.assume(last)
	return r.finish(ctx, last)
}

// finish opens the target etcd to clients after the cluster has handed over, and then tells the cluster. last has the cluster's
// final leases and users. Nobody accepts writes until then, so finish retries until ctx ends or the etcd refuses the login.
func (r *run) finish(ctx context.Context, last *holdfastpb.FollowBesideResponse) error {
	r.Progress("opening the etcd to clients")
	for open := false; ; throttle.Sleep(ctx, pollInterval) {
		var err error
		if !open {
			// From here on, the clients keep the leases alive, and each may have just done so.
			if err = r.leases.renewAll(ctx); err == nil {
				err = r.deleteReplayers(ctx)
			}
			if err == nil {
				err = r.openTarget(ctx, accessOf(last))
			}
			open = err == nil
		}
		if open {
			r.stopKeeping()
			if err = do(ctx, r.follow.Release, &holdfastpb.FollowReleaseRequest{}); err == nil {
				return nil
			}
			err = fmt.Errorf("tell this cluster that the etcd accepts writes: %w", withoutGRPCPrefix(err))
		} else {
			err = fmt.Errorf("open the etcd to clients: %w", withoutGRPCPrefix(err))
		}
		if ctx.Err() != nil {
			return unfinished(err)
		}
		if s, err := r.state(ctx); err == nil && !s.Opening { // an answer was lost, or another process was faster
			return nil
		}
		r.warn("the return is not finished, retrying the step: %v", err)
		if !open {
			r.targetAccess = nil // nobody knows what the target has done
			if err := r.connect(ctx); err != nil {
				return unfinished(err)
			}
		}
	}
}
