package follow

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// The source is the cluster that this one follows. A fence is an alarm that stops the source's writes during an attempt
// to take over; Following.Last is the number of the last attempt, or 0.

// The intervals at which the source is asked for what a watch does not deliver.
const (
	lagInterval      = 250 * time.Millisecond
	metadataInterval = time.Second
)

// poller reads what a watch does not deliver: leases, compactions and the latest revision.
type poller struct {
	*Follower
	changes       *source.Stream
	following     *machine.Following
	remote        *source.Remote // nil until there is a connection
	recheckOffset int            // decides whose turn it is to be asked for its TTL again
}

// poll keeps leases and the compacted revision equal to the source, and measures how far behind it the cluster
// is. It returns when ctx ends or the source is another one than before.
func (f *Follower) poll(ctx context.Context, changes *source.Stream, following *machine.Following) error {
	a := &poller{Follower: f, changes: changes, following: following}
	defer a.disconnect()
	ticker := time.NewTicker(lagInterval)
	defer ticker.Stop()
	var last time.Time
	warned := ""
	for {
		err := a.pollOnce(ctx, time.Since(last) >= metadataInterval)
		if time.Since(last) >= metadataInterval {
			last = time.Now()
		}
		if _, ok := errors.AsType[*source.BrokenError](err); ok || errors.Is(err, machine.ErrEpoch) {
			return err
		}
		if _, leading := f.Node.ClusterTime(); !leading {
			return errNotLeading
		}
		if err != nil && ctx.Err() == nil {
			a.disconnect()
			f.recordSourceError(err)
			if text := err.Error(); text != warned {
				warned = text
				f.Logger.Warn("could not query the source; will retry", zap.Error(err))
			}
		} else {
			warned = ""
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
	}
}

func (a *poller) disconnect() {
	if a.remote != nil {
		a.remote.Close()
		a.remote = nil
	}
}

// pollOnce asks for the latest revision and, with withMetadata, for leases, compactions and fences.
func (a *poller) pollOnce(ctx context.Context, withMetadata bool) error {
	ctx, cancel := context.WithTimeout(ctx, 4*source.CallTimeout)
	defer cancel()
	if a.remote == nil {
		r, err := a.source.Connect(ctx, true)
		if err != nil {
			return err
		}
		a.remote = r
		r.CloseIfFrozen(nil)
		if r.Cluster != a.following.Source {
			return source.Broken("%s belongs to the cluster %v, and not to %v, which this one follows", r.Endpoint, r.Cluster, a.following.Source)
		}
	}
	own := a.Node.Applied().Revision
	latest, err := a.remote.Revision(ctx)
	if err != nil {
		return err
	}
	if latest < own {
		return source.Broken("the source is at revision %d, and was at revision %d before: it was restored from a backup", latest, own)
	}
	a.changes.ReopenIfStalled(latest)
	a.recordLag(latest, a.changes)
	if !withMetadata {
		return nil
	}
	if err := a.syncLeases(ctx, rechecksPerPoll); err != nil {
		return err
	}
	if err := a.compact(ctx); err != nil || a.following.Last == 0 && a.Node.Following().Last == 0 {
		return err
	}
	// A request to raise a fence may arrive after the one to lower it.
	_, err = a.lowerAbortedFences(ctx, a.remote)
	return err
}

// leaseBatchSize is how many new leases are asked for before they are granted here.
const leaseBatchSize = 1000

// A lease may have been revoked and granted anew between two polls, with the same id and another TTL. So the TTLs
// of some known leases are asked for again, in turn.
const (
	rechecksPerPoll     = 32
	rechecksBehindFence = 256 // the renewal before the fence has told the TTLs of all
)

// syncLeases grants the leases that are new at the source, and ends those that are gone. A lease that still has keys
// here stays until the revision that deletes them arrives. recheck is how many known leases are asked for their TTL
// again.
func (a *poller) syncLeases(ctx context.Context, recheck int) error {
	had := a.Node.Leases().All()
	ids, err := a.remote.Leases(ctx)
	if err != nil {
		return err
	}
	there := make(map[ident.LeaseID]bool, len(ids))
	known := make(map[ident.LeaseID]int64, len(had))
	for _, l := range had {
		known[l.ID] = l.TTL
	}
	var unknown []ident.LeaseID
	slices.Sort(ids)
	a.recheckOffset += recheck
	for i, id := range ids {
		there[id] = true
		if ttl, ok := known[id]; !ok || ttl == unknownTTL || (i+a.recheckOffset)%len(ids) < recheck {
			unknown = append(unknown, id)
		}
	}
	change := command.SourceMetadata{Epoch: a.following.Epoch}
	for some := range slices.Chunk(unknown, leaseBatchSize) {
		if len(change.Leases) > 0 {
			if err := a.Node.ProposeMetadata(ctx, &change); err != nil {
				return err
			}
		}
		granted, err := a.remote.Granted(ctx, some)
		if err != nil {
			return err
		}
		change.Leases = slices.DeleteFunc(granted, func(g command.LeaseGrant) bool { return g.TTL == known[g.ID] })
	}
	for _, l := range had {
		if !there[l.ID] {
			change.Ended = append(change.Ended, l.ID)
		}
	}
	if len(change.Leases)+len(change.Ended) > 0 {
		a.authors.unrecorded.await(ctx) // so that the log names who has granted or revoked them
	}
	if len(change.Ended) > 0 {
		// A key that named such a lease may still be on its way.
		latest, err := a.remote.Revision(ctx)
		if err != nil {
			return err
		}
		if !a.awaitRevision(ctx, latest, metadataInterval) {
			change.Ended = nil
		}
	}
	if len(change.Leases)+len(change.Ended) == 0 {
		return nil
	}
	return a.Node.ProposeMetadata(ctx, &change)
}

// awaitRevision waits for a revision, and reports whether this member has it.
func (f *Follower) awaitRevision(ctx context.Context, rev ident.Revision, most time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	for pause := 50 * time.Microsecond; f.Node.Applied().Revision < rev; pause = min(2*pause, time.Millisecond) {
		if throttle.Sleep(ctx, pause); ctx.Err() != nil {
			return false
		}
	}
	return true
}

// compact compacts as far as the source has, if this store is that far.
func (a *poller) compact(ctx context.Context) error {
	applied := a.Node.Applied()
	compacted, err := a.remote.Compacted(ctx, applied.Compacted)
	if err != nil {
		return err
	}
	if compacted = min(compacted, applied.Revision); compacted <= max(applied.Compacted, 1) {
		return nil
	}
	a.authors.unrecorded.await(ctx)
	return a.Node.ProposeMetadata(ctx, &command.SourceMetadata{Epoch: a.following.Epoch, Compacted: compacted})
}
