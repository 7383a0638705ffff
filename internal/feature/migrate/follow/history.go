package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.uber.org/zap"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
)

// A source that was restored from a backup may have the same id and a higher revision, with other changes. So each new
// watch on the source, the cluster that this one follows, needs two checks. The source must have the last changes that
// were received, before the watch opens. Afterwards all keys are compared, while the cluster goes on following.

// ownChanges returns the last few changes in the store, as far as its history has them. Before a watch opens, the source must be
// shown to have the same ones; a source that was restored from a backup may have other changes at these revisions.
func (f *Follower) ownChanges(ctx context.Context) (changes []*mvccpb.Event, _ error) {
	view, err := f.Node.KV().View()
	if err != nil {
		return nil, err
	}
	defer view.Close()
	for rev := view.Revision(); rev > max(view.Compacted(), mvcc.FirstRevision, view.Revision()-source.LastChanges) && len(changes) < source.LastChanges; rev-- {
		var keys [][]byte
		_, _, err := view.History(ctx, mvcc.HistoryQuery{From: rev, MaxChanges: 1, MaxBytes: 1, Want: func(at ident.Revision, _ bool, key []byte) mvcc.Wanted {
			if at == rev && len(changes)+len(keys) < source.LastChanges {
				keys = append(keys, slices.Clone(key))
			}
			return mvcc.NotWanted
		}})
		if err != nil {
			return nil, err
		}
		for _, key := range keys {
			change := &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: key, ModRevision: int64(rev)}}
			err := view.EachKey(ctx, command.NewInterval(key, nil), rev, func(row mvcc.Row) error {
				change.Type, change.Kv = mvccpb.Event_PUT, keyValueOf(row)
				return nil
			})
			if err != nil {
				return nil, err
			}
			changes = append(changes, change)
		}
	}
	return changes, nil
}

func keyValueOf(row mvcc.Row) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{Key: row.Key(), Value: row.Value(), CreateRevision: int64(row.Create), ModRevision: int64(row.Mod), Version: row.Version, Lease: int64(row.Lease)}
}

// verifyAfterReconnect compares all keys with the source's after each new watch, because the source may have been restored from a
// backup in between. It returns when ctx ends, or with a BrokenError if they differ.
func (f *Follower) verifyAfterReconnect(ctx context.Context, changes *source.Stream, now *machine.Following) error {
	for ; ctx.Err() == nil; throttle.Sleep(ctx, pollInterval) {
		// The store must have all that earlier watches have brought.
		watch := changes.Watch()
		if watch == nil || watch.Verified.Load() || !f.awaitRevision(ctx, watch.After, source.CallTimeout) {
			continue
		}
		var difference string
		r, err := f.source.ConnectToCluster(ctx, now.Source, true)
		if err == nil {
			r.CloseIfFrozen(nil)
			difference, err = f.compareKeys(ctx, r, 0, true)
			r.Close()
		}
		switch {
		case err != nil && ctx.Err() == nil:
			f.Logger.Warn("could not compare the keys with the source after a new connection; will retry", zap.Error(err))
			throttle.Sleep(ctx, source.MaxBackoff)
		case difference != "":
			return source.Broken("%s: the source was restored from a backup, or its data is damaged", difference)
		case err == nil:
			watch.Verified.Store(true)
		}
	}
	return ctx.Err()
}

// Limits of a page of keys that are compared.
const (
	pageKeys  = 1000
	pageBytes = 4 << 20
)

var errPageFull = errors.New("the page is full")

// compareKeys compares all keys with the source's at a revision, page by page, and describes the first difference, or returns "".
// With revision 0 each page is compared at the latest one here. Unlike a hash, this does not make the writers of an etcd wait.
// With gently it pauses half of the time.
func (f *Follower) compareKeys(ctx context.Context, r *source.Remote, rev ident.Revision, gently bool) (difference string, _ error) {
	for from := source.AllKeys; from != nil; {
		began := time.Now()
		here, next, at, err := f.page(ctx, from, rev)
		if err != nil {
			return "", fmt.Errorf("read the keys here: %w", err)
		}
		q := &pb.RangeRequest{Key: from, RangeEnd: next, Revision: int64(at), Limit: int64(len(here) + 1)}
		if next == nil {
			q.RangeEnd = source.AllKeys
		}
		asked, cancel := context.WithTimeout(ctx, 4*source.CallTimeout)
		there, err := pb.NewKVClient(r.Conn).Range(asked, q)
		cancel()
		if rev == 0 && source.Is(err, rpctypes.ErrCompacted) && f.awaitRevision(ctx, at+1, source.CallTimeout) {
			continue
		}
		if err != nil {
			return "", fmt.Errorf("read the keys of the source at revision %d: %w", at, err)
		}
		if key := source.FirstDifference(here, there.Kvs); key != nil {
			return fmt.Sprintf("the key %.200q differs at revision %d", key, at), nil
		}
		if from = next; gently && next != nil {
			throttle.Sleep(ctx, time.Since(began))
		}
	}
	return "", nil
}

// page reads one page of local keys, starting at from, at revision rev (0: the latest). at is the revision read, and
// next the first key after the page, or nil.
func (f *Follower) page(ctx context.Context, from []byte, rev ident.Revision) (kvs []*mvccpb.KeyValue, next []byte, at ident.Revision, _ error) {
	view, err := f.Node.KV().View()
	if err != nil {
		return nil, nil, 0, err
	}
	defer view.Close()
	at = cmp.Or(rev, view.Revision())
	bytes := 0
	err = view.EachKey(ctx, command.NewInterval(from, source.AllKeys), at, func(row mvcc.Row) error {
		if len(kvs) == pageKeys || bytes >= pageBytes {
			next = row.Key()
			return errPageFull
		}
		kvs, bytes = append(kvs, keyValueOf(row)), bytes+len(row.Encoded)
		return nil
	})
	if errors.Is(err, errPageFull) {
		err = nil
	}
	return kvs, next, at, err
}
