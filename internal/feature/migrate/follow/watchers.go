package follow

import (
	"context"
	"slices"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/machine"
)

// otherWatchers returns the watchers of other clients at each member of the source. After a cut-over, those clients
// would keep old values without an error. The result is empty if this cluster does not follow.
func (f *Follower) otherWatchers(ctx context.Context) (list []*holdfastpb.FollowWatchers) {
	now := f.Node.Following()
	if now.State != machine.Follows || f.source == nil {
		return nil
	}
	counts, err := f.countWatchers(ctx, now)
	if err != nil {
		return []*holdfastpb.FollowWatchers{{Error: err.Error()}}
	}
	for _, c := range counts {
		one := &holdfastpb.FollowWatchers{Member: c.Member, Count: c.Count}
		if c.Err != nil {
			one.Error = c.Err.Error()
		}
		list = append(list, one)
	}
	return list
}

// countWatchers counts a second time if it finds watchers. This cluster opens a brief watch when the source has
// compacted, and a source needs a moment to notice that a client has left.
func (f *Follower) countWatchers(ctx context.Context, now *machine.Following) ([]source.Watchers, error) {
	r, err := f.source.ConnectToCluster(ctx, now.Source, false)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	counts, err := r.OtherWatchers(ctx)
	if !slices.ContainsFunc(counts, func(w source.Watchers) bool { return w.Count > 0 }) {
		return counts, err
	}
	throttle.Sleep(ctx, source.MaxBackoff/4)
	return r.OtherWatchers(ctx)
}
