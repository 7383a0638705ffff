package failback

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/throttle"
)

// The target is the etcd that the cluster's keys could move back to (a failback). In the cut-over the cluster took over
// from it, and stopped its writes with a fence (a CORRUPT alarm).

const (
	pollInterval     = 100 * time.Millisecond
	metadataInterval = time.Second
	compactInterval  = time.Minute
	// settlePause is how long the fence stays after a cut-over. Writes that members have passed on to the target
	// must still meet it, so that they are made in the cluster instead.
	settlePause = 2 * time.Second
)

// awaitCutOver waits until the cluster, which follows the target, has taken over from it.
func (r *run) awaitCutOver(ctx context.Context) (*holdfastpb.FollowStateResponse, error) {
	for ; ctx.Err() == nil; throttle.Sleep(ctx, metadataInterval/4) {
		r.Progress("waiting for the cut-over; until then nothing is changed at the etcd")
		s, err := r.state(ctx)
		switch {
		case loginRefused(err):
			return nil, err
		case err != nil:
			r.warn("%v; will retry", err)
		case s.State == "broken":
			return nil, errors.New("this cluster can no longer follow the etcd, so it will not take over from it: " + s.Reason)
		case s.State != following:
			throttle.Sleep(ctx, settlePause)
			return s, r.connect(ctx) // the authentication of the target may have changed meanwhile
		}
	}
	return nil, ctx.Err()
}

// keepReady keeps the target etcd up to date without handing over to it, until ctx ends or another process has finished the
// failback. It retries after all errors but permanent ones.
func (r *run) keepReady(ctx context.Context) (Result, error) {
	var k readiness
	var failing time.Time
	for ; ctx.Err() == nil; throttle.Sleep(ctx, pollInterval) {
		switch err := r.refresh(ctx, &k); {
		case err == nil || ctx.Err() != nil:
			failing = time.Time{}
		case isPermanent(err):
			if s, _ := r.state(ctx); s != nil && r.followsTarget(s) { // the other process has ended the login
				return Result{}, errHandedOver
			}
			return Result{}, err
		case failing.IsZero():
			failing = time.Now()
		case time.Since(failing) > warnAfter:
			r.warn("the etcd is not up to date; will retry: %v", err)
		}
	}
	if _, count := r.leases.stragglers(); count > 0 && !errors.Is(context.Cause(ctx), errSuperseded) {
		r.warn("clients still renew %d of the leases at the etcd. These leases will now expire in this cluster, so others can take the locks of those clients: stop the etcd, or run this command again at once", count)
	}
	return Result{Revision: r.at.Load()}, nil
}

// readiness says what keepReady has done, and when.
type readiness struct {
	proved            bool
	beside, compacted time.Time
}

// refresh replays the revisions that the target lacks. At intervals it also copies leases, users and roles,
// and compacts the target. It compares the hash of all keys once.
func (r *run) refresh(ctx context.Context, k *readiness) error {
	to, err := latestRevision(ctx, r.Cluster)
	if err != nil {
		return fmt.Errorf("ask this cluster for its revision: %w", err)
	}
	if err := r.advance(ctx, to); err != nil || time.Since(k.beside) < metadataInterval {
		return err
	}
	b, err := r.leases.sync(ctx)
	if err != nil {
		return err
	}
	if !k.proved {
		if err := r.verifyHash(ctx); err != nil {
			return err
		}
		k.proved = true
	}
	k.beside = time.Now()
	if err := r.refreshUsers(ctx, accessOf(b)); err != nil {
		return err
	}
	r.Progress("the etcd is ready, at revision %d", r.at.Load())
	if time.Since(k.compacted) < compactInterval {
		return nil
	}
	k.compacted = time.Now()
	return errors.Join(r.readEndpoints(ctx), r.compact(ctx))
}

// refreshUsers copies the users and roles that the target can take, and warns of the others.
func (r *run) refreshUsers(ctx context.Context, here *access) error {
	if r.targetAccess == nil || r.takesUsers(here) != nil { // the operator may have added the user since
		have, err := r.target.readAccess(ctx)
		if err != nil {
			return err
		}
		if r.targetAccess != nil {
			maps.Copy(have.users, r.targetAccess.users) // more is known of those that this process has made
		}
		r.targetAccess = have
		if err := r.takesUsers(here); err != nil {
			r.warn("a return would be refused: %v", err)
		}
	}
	err := r.syncAccess(ctx, here)
	if err != nil {
		r.targetAccess, r.unanswered = nil, true // nobody knows what the target has done
	}
	return err
}
