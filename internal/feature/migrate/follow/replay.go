package follow

import (
	"context"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// unknownTTL stands in, in seconds, for a TTL that is not known yet. While the cluster follows, no lease expires.
const unknownTTL = 3600

// manyChanges is the number of changes from which on a revision is made shorter before it is proposed. For
// that the store must be at the revision before it.
const manyChanges = 256

// replay proposes the revisions of the source (the followed cluster) in order, until ctx ends or that is impossible.
// epoch identifies this period of following, so that the state machine refuses commands of an earlier one.
func (f *Follower) replay(ctx context.Context, stream *source.Stream, epoch uint64) error {
	w := newWindow(f.Node)
	for {
		b, err := w.take(ctx, stream.Spool)
		if err != nil {
			return err
		}
		f.authors.unanswered.await(ctx)
		if err := f.grantNew(ctx, epoch, &b); err != nil {
			return err
		}
		if b.Keys >= 0 { // only a batch that may lack deletes comes with the source's count of keys
			if err := f.countKeys(ctx, w, &b); err != nil {
				return err
			}
		}
		for i := range b.Revisions {
			r := &b.Revisions[i]
			if r.Number <= f.Node.Applied().Revision {
				continue
			}
			c, size := replayOf(r, epoch), r.Size()
			c.By = f.authors.take(r.Number)
			if len(c.Changes) >= manyChanges {
				if err := w.drain(ctx); err != nil {
					return err
				}
				if err := c.Shorten(func(i command.Interval) (int64, error) { return f.count(ctx, i) }); err != nil {
					return err
				}
			}
			if err := w.propose(ctx, c, size); err != nil {
				return err
			}
		}
	}
}

// replayOf returns the command that replays a revision.
func replayOf(r *source.Revision, epoch uint64) *command.Replay {
	c := &command.Replay{Epoch: epoch, Revision: r.Number, Changes: make([]command.Change, len(r.Events))}
	for i, e := range r.Events {
		c.Changes[i].Key = e.Kv.Key
		if e.Type == mvccpb.Event_PUT {
			c.Changes[i] = command.Change{Key: e.Kv.Key, Value: e.Kv.Value, Lease: ident.LeaseID(e.Kv.Lease),
				Create: ident.Revision(e.Kv.CreateRevision), Version: e.Kv.Version}
		}
	}
	return c
}

// count returns how many keys of an interval this member has.
func (f *Follower) count(ctx context.Context, i command.Interval) (int64, error) {
	a, err := f.Node.KV().Range(ctx, command.Range{Interval: i, CountOnly: true})
	if err != nil {
		return 0, err
	}
	defer a.Release()
	return a.Count, nil
}

// grantNew grants the leases that a batch names and that this cluster does not have yet. It returns when
// they are there, because a key must not come before its lease.
func (f *Follower) grantNew(ctx context.Context, epoch uint64, b *source.Batch) error {
	var missing []command.LeaseGrant
	for _, id := range source.LeasesOf(b.Events()) {
		if _, known := f.Node.Leases().Get(id); !known {
			missing = append(missing, command.LeaseGrant{ID: id, TTL: unknownTTL})
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return f.Node.ProposeMetadata(ctx, &command.SourceMetadata{Epoch: epoch, Leases: missing})
}

// countKeys returns a BrokenError unless applying b would leave b.Keys keys, as many as the source had. Old versions of
// etcd can leave deletes out of a watch after a compaction, and only the count shows it.
func (f *Follower) countKeys(ctx context.Context, w *window, b *source.Batch) error {
	if err := w.drain(ctx); err != nil {
		return err
	}
	applied := f.Node.Applied()
	keys := applied.LiveKeys
	last := b.Revisions[len(b.Revisions)-1].Number
	if last <= applied.Revision {
		return nil
	}
	for _, e := range b.Events() {
		switch {
		case ident.Revision(e.Kv.ModRevision) <= applied.Revision:
		case e.Type == mvccpb.Event_DELETE:
			keys--
		case e.Kv.Version == 1:
			keys++
		}
	}
	if keys != b.Keys {
		return source.Broken("the source has %d keys at revision %d, and its changes lead to %d: it has compacted its history and left out deletes", b.Keys, last, keys)
	}
	return nil
}
