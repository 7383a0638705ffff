package follow

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// The source is the cluster that this one follows. A fence is an alarm that stops the source's writes during an attempt
// to take over; Following.Last is the number of the last attempt, or 0.

// lagInterval is how often the source is asked for its latest revision.
const lagInterval = 250 * time.Millisecond

// sink is this cluster as a source.Sink, in one epoch of following.
type sink struct {
	*Follower
	epoch uint64
}

func (s sink) Revision() (latest, compacted ident.Revision) {
	applied := s.Node.Applied()
	return applied.Revision, applied.Compacted
}

func (s sink) Leases() map[ident.LeaseID]int64 {
	ttls := map[ident.LeaseID]int64{}
	for _, l := range s.Node.Leases().All() {
		ttls[l.ID] = l.TTL
	}
	return ttls
}

// Change proposes a change. A lease that still has keys here stays until the revision that deletes them arrives.
func (s sink) Change(ctx context.Context, change command.SourceMetadata) error {
	s.authors.unrecorded.await(ctx) // so that the log names who has asked for it
	change.Epoch = s.epoch
	return s.Node.ProposeMetadata(ctx, &change)
}

func (f *Follower) newPoller(now *machine.Following) *source.Poller {
	return &source.Poller{Sink: sink{f, now.Epoch}, UnknownTTL: unknownTTL}
}

// awaitRevision waits for a revision, and reports whether this member has it.
func (f *Follower) awaitRevision(ctx context.Context, rev ident.Revision, most time.Duration) bool {
	return source.AwaitRevision(ctx, sink{Follower: f}, rev, most)
}

// poll keeps leases and the compacted revision equal to the source, and measures how far behind it the cluster
// is. It returns when ctx ends or the source is another one than before.
func (f *Follower) poll(ctx context.Context, changes *source.Stream, following *machine.Following) error {
	link, poller := source.NewLink(f.source, true), f.newPoller(following)
	defer link.Close()
	var synced time.Time
	once := func(ctx context.Context, r *source.Remote) error {
		ctx, cancel := context.WithTimeout(ctx, 4*source.CallTimeout)
		defer cancel()
		latest, err := r.Reached(ctx, f.Node.Applied().Revision)
		if err != nil {
			return err
		}
		changes.ReopenIfStalled(latest)
		f.recordLag(latest, changes)
		if time.Since(synced) < source.PollInterval {
			return nil
		}
		defer func() { synced = time.Now() }()
		return f.syncMetadata(ctx, r, poller)
	}
	warned := ""
	for tick := time.Tick(lagInterval); ; {
		f.recordQuestion()
		err := link.Try(ctx, following.Source, once)
		switch {
		case source.NeedsCopy(err) || errors.Is(err, machine.ErrEpoch):
			return err
		case err == nil || ctx.Err() != nil:
			warned = ""
		default:
			if f.recordSourceError(err); err.Error() != warned {
				warned = err.Error()
				f.Logger.Warn("could not query the source; will retry", zap.Error(err))
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick:
		}
	}
}

// syncMetadata copies leases and compactions, and lowers the fences of aborted attempts.
func (f *Follower) syncMetadata(ctx context.Context, r *source.Remote, poller *source.Poller) error {
	if err := poller.SyncLeases(ctx, r, source.RechecksPerPoll); err != nil {
		return err
	}
	if err := poller.SyncCompaction(ctx, r); err != nil || f.Node.Following().Last == 0 {
		return err
	}
	// A request to raise a fence may arrive after the one to lower it.
	_, err := f.lowerAbortedFences(ctx, r)
	return err
}
