package follow

import (
	"context"
	"fmt"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
)

// To go back to a former source, an operator empties it, lets it follow this cluster, and cuts over. The rebuilt
// cluster has the endpoints and the id of the former source, because both follow from its flags. This file keeps it
// from being fenced as that source.

// migrationOf returns the migration state of the cluster at r. It is empty for an etcd. It also updates
// sourceIsHoldfast.
func (f *Follower) migrationOf(ctx context.Context, r *source.Remote) (*holdfastpb.FollowStateResponse, error) {
	state, err := holdfastpb.NewFollowClient(r.Conn).State(ctx, &holdfastpb.FollowStateRequest{})
	switch {
	case status.Code(err) == codes.Unimplemented:
		f.sourceIsHoldfast.Store(false)
		return &holdfastpb.FollowStateResponse{}, nil
	case err != nil:
		return nil, fmt.Errorf("ask the source for the state of its own migration: %w", err)
	}
	f.sourceIsHoldfast.Store(true)
	return state, nil
}

// mayFence reports whether this cluster may stop the writes of the one at r, which has the id of its former source but
// lacks its fence.
func (g *sourceGuard) mayFence(ctx context.Context, r *source.Remote) (bool, error) {
	theirs, err := g.migrationOf(ctx, r)
	if err != nil {
		return false, err
	}
	if theirs.State == machine.Alone.String() {
		latest, err := r.Revision(ctx)
		if err != nil {
			return false, err
		}
		if isLaterHistory(g.now, latest) {
			if !g.released.Load() {
				g.Logger.Error("the former source has replaced this cluster or was restored, so it is not fenced; "+
					"both may accept writes", zap.String("source", r.Endpoint))
			}
			return false, nil
		}
	}
	// A cluster that takes over from this one fences it first. So this cluster's state must be read after the other's.
	if err := g.Node.ReadIndex(ctx); err != nil {
		return false, err
	}
	return outranks(g.Node.Following(), theirs), nil
}

// isLaterHistory reports whether a cluster at the revision latest cannot be the source from which one in the state own
// has taken over. A cluster that has replaced this one as lost began at least lostRaise above this one's first
// revision. That still shows after "follow end". The source itself would need a billion stray writes to get there.
func isLaterHistory(own *machine.Following, latest ident.Revision) bool {
	return latest >= own.Final+own.Raised+lostRaise
}

// outranks reports whether the writes belong to a cluster in the state own rather than to one in the state theirs.
func outranks(own *machine.Following, theirs *holdfastpb.FollowStateResponse) bool {
	if own.State != machine.TookOver || len(own.Fences) > 0 { // it has forgotten the source, or has handed over
		return false
	}
	switch theirs.State {
	case machine.Follows.String(), machine.Broken.String(): // it has no writes of its own
		return false
	case machine.TookOver.String():
		// Revisions continue through cut-overs, so they tell which was the later one. That matters after
		// --source-is-lost, which leaves the lost cluster without a fence.
		began := theirs.FinalRevision
		if theirs.SourceWasLost {
			began += lostRaise
		}
		return began <= int64(own.Final+own.Raised)
	}
	return true
}

// endGuardOfSource comes before a cut-over. If the source has once taken over from a cluster with this one's id, it is
// told to forget that. It could otherwise fence this cluster later, once its own fence is lowered for a failback.
func (f *Follower) endGuardOfSource(ctx context.Context, r *source.Remote) error {
	theirs, err := f.migrationOf(ctx, r)
	if err != nil || theirs.State != machine.TookOver.String() || theirs.Source != uint64(f.Node.ClusterID()) {
		return err
	}
	if _, err := holdfastpb.NewFollowClient(r.Conn).End(ctx, &holdfastpb.FollowEndRequest{}); err != nil {
		return fmt.Errorf("make the source forget the cluster that it has taken over from: %w", err)
	}
	return nil
}
