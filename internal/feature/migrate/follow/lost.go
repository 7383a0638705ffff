package follow

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cluster/health"
	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// lostRaise is added to the revision when the source is lost: clients may have seen revisions that never came here.
const lostRaise = 1_000_000_000

// replaceLost makes this cluster accept writes in place of the source, the cluster that it follows, when that does not
// answer. It cannot stop the source's writes or fetch the last ones, so it raises the revision by lostRaise.
func (f *Follower) replaceLost(ctx context.Context, force bool) (*holdfastpb.FollowCutOverResponse, error) {
	if err := f.mustBeLost(ctx, force); err != nil {
		return nil, err
	}
	known, now := f.Status(), f.Node.Following()
	if err := f.abortOpen(ctx, now); err != nil {
		return nil, err
	}
	c := command.Follow{Op: command.OpenAttempt, Epoch: now.Epoch, Attempt: now.Last + 1}
	if err := f.Node.Follow(ctx, &c); err != nil {
		return nil, fmt.Errorf("start a cut-over attempt: %w", err)
	}
	c.Op, c.Raise = command.CutOver, lostRaise
	for {
		c.Revision = f.Node.Applied().Revision
		err := f.Node.Follow(ctx, &c)
		if err == nil {
			break
		}
		if !errors.Is(err, machine.ErrNotFinal) { // a change that had arrived before was applied meanwhile
			return nil, fmt.Errorf("take over: %w", err)
		}
	}
	a := f.tookOver(f.Node.Following())
	if !known.Asked.IsZero() {
		a.Latest, a.Asked = int64(max(known.Latest, c.Revision)), known.Asked.UnixNano()
	}
	f.Logger.Warn("this cluster has taken over from a source that is lost; later revisions of the source are missing", zap.Int64("final-revision", a.FinalRevision),
		zap.Int64("last-known-revision", int64(known.Latest)), zap.Time("last-answer", known.Asked), zap.String("broken", a.Broken))
	return a, nil
}

// tookOver builds the answer to a cut-over request from now, the replicated state after this cluster has taken over.
func (f *Follower) tookOver(now *machine.Following) *holdfastpb.FollowCutOverResponse {
	return &holdfastpb.FollowCutOverResponse{Header: f.header(), FinalRevision: int64(now.Final), Latest: int64(now.Final), SourceWasLost: now.Raised > 0, Broken: now.Reason}
}

// mustBeLost returns an error if a member of the source answers. One that has no leader, is unhealthy or refuses this
// member's login counts, unless force is set.
func (f *Follower) mustBeLost(ctx context.Context, force bool) error {
	if f.source == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, source.CallTimeout)
	defer cancel()
	cluster := f.Node.Following().Source
	return source.ForEachConcurrently(context.WithoutCancel(ctx), len(f.Source.Endpoints), func(_ context.Context, at int) error {
		r, err := f.source.ConnectTo(ctx, at)
		endpoint := f.Source.Endpoints[at].String()
		switch {
		case err == nil:
			if r.Close(); r.Cluster == cluster {
				return fmt.Errorf("the source is not lost: %s answers; take over without --source-is-lost, or stop the source first", endpoint)
			}
		case force:
		case source.Is(err, rpctypes.ErrNoLeader):
			return fmt.Errorf("the source may not be lost: %s runs without a leader, and accepts writes again when it regains quorum; "+
				"stop it, or add --force", endpoint)
		case health.IsRefusal(err.Error()):
			return fmt.Errorf("the source may not be lost: %s runs, but is unhealthy and turns clients away; stop it, or add --force", endpoint)
		case status.Code(err) == codes.PermissionDenied || source.NeedsLogin(err) || source.Is(err, rpctypes.ErrAuthFailed):
			return fmt.Errorf("the source may not be lost: %s answers, and refuses this member (%v); correct --follow-user and its password, "+
				"stop the source, or add --force", endpoint, err)
		}
		return nil
	})
}
