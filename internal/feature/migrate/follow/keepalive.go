package follow

import (
	"context"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// In a cut-over this cluster takes over from the source, the cluster that it follows. Meanwhile a fence (a CORRUPT
// alarm) makes the source refuse writes.

// keepInterval is how often the leases of the source are kept alive during a cut-over.
const keepInterval = 500 * time.Millisecond

// keepLeases keeps all leases of the source alive until ctx ends: one that runs out behind a fence cannot be saved.
func (f *Follower) keepLeases(ctx context.Context, r *source.Remote) {
	for throttle.Sleep(ctx, keepInterval); ctx.Err() == nil; throttle.Sleep(ctx, keepInterval) {
		if _, err := r.KeepAlive(ctx, f.leaseIDs()); err != nil && ctx.Err() == nil {
			f.Logger.Warn("could not keep the leases of the source alive; will retry", zap.Error(err))
		}
	}
}

// renewLeases renews all leases at the source, and takes over the TTLs that it names.
func (f *Follower) renewLeases(ctx context.Context, r *source.Remote, now *machine.Following) error {
	ids := f.leaseIDs()
	ttls, err := r.KeepAlive(ctx, ids)
	change := command.SourceMetadata{Epoch: now.Epoch}
	for i, ttl := range ttls {
		if here, exists := f.Node.Leases().Get(ids[i]); exists && ttl > 0 && ttl != here.TTL {
			change.Leases = append(change.Leases, command.LeaseGrant{ID: ids[i], TTL: ttl})
		}
	}
	if len(change.Leases) == 0 {
		return err
	}
	return f.Node.ProposeMetadata(ctx, &change)
}

func (f *Follower) leaseIDs() []ident.LeaseID {
	return slices.Sorted(maps.Keys(sink{Follower: f}.Leases()))
}
