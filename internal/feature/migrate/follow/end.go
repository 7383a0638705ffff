package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.uber.org/zap"

	"holdfast/internal/feature/migrate/failback"
	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// The source is the cluster that this one followed until it took over the writes. Its fence stops writes, but not
// reads. So a client that was left there would read old values for ever, unless "follow end" locks it out.

// forgetSource serves the RPC End: the cluster drops its record of the source. With q.CloseSource it first locks
// clients out of an etcd that still runs. If that fails, the cluster keeps the record, and goes on guarding the fence.
func (f *Follower) forgetSource(
	ctx context.Context, q *holdfastpb.FollowEndRequest,
) (_ *holdfastpb.FollowEndResponse, err error) {
	now := f.Node.Following()
	if now.State != machine.TookOver {
		return nil, fmt.Errorf("only a cluster that has taken over can forget its source; the state of this one is %q",
			now.State)
	}
	a := &holdfastpb.FollowEndResponse{}
	if q.CloseSource {
		if now.Reopened() { // the source has the current keys, so its clients must stay
			return nil, fmt.Errorf("%w: it has the current keys, so its clients must stay there", errReopened)
		}
		if a.StillAdmitted, a.NotClosed, err = f.closeSource(ctx, now); err != nil {
			return nil, fmt.Errorf("the source still runs, and its clients could not be locked out (%w): "+
				"stop the source, or run this command again", err)
		}
	}
	if err := f.Node.Follow(ctx, &command.Follow{Op: command.FollowEnd, Epoch: now.Epoch}); err != nil {
		return nil, err
	}
	a.Header = f.header()
	return a, nil
}

// closeSource locks clients out of the source, and returns the users who can still read there. If there is nothing
// that it could close, notClosed says why.
func (f *Follower) closeSource(
	ctx context.Context, now *machine.Following,
) (admitted []string, notClosed string, _ error) {
	if f.source == nil {
		return nil, "the leader has no --follow", nil
	}
	connecting, cancel := context.WithTimeout(ctx, source.CallTimeout/2) // within the timeout of the command
	defer cancel()
	r, err := f.source.Connect(connecting, false)
	refused := errors.Is(err, rpctypes.ErrGRPCAuthFailed) || errors.Is(err, rpctypes.ErrGRPCUserEmpty)
	switch {
	case refused:
		return nil, "it refuses the login of this cluster", nil
	case err != nil:
		return nil, "it does not answer", ctx.Err()
	}
	defer r.Close()
	// The id of the fence is random, so only the cluster from which this one has taken over lists it.
	if fences, err := r.Fences(ctx); err != nil {
		return nil, "", err
	} else if !slices.Contains(fences, now.FenceOf(now.Last)) {
		return nil, "the cluster at --follow does not have the fence of this one", nil
	}
	if _, err := f.migrationOf(ctx, r); err != nil {
		return nil, "", err
	} else if f.sourceIsHoldfast.Load() {
		return nil, "it is Holdfast", nil
	}
	users, err := f.leasesAndUsers(ctx, &holdfastpb.FollowBesideRequest{})
	if err != nil {
		return nil, "", err
	}
	if admitted, err = failback.Close(ctx, r, users); err != nil {
		return nil, "", err
	}
	f.Logger.Info("locked the clients out of the source", zap.Strings("still-admitted", admitted))
	return admitted, "", nil
}
