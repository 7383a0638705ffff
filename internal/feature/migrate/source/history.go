package source

import (
	"context"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/ident"
)

// LastChanges is how many changes are looked up before a watch opens.
const LastChanges = 8

// withChanges appends the events of revisions to last and keeps the newest LastChanges, for HasHistory.
func withChanges(last []*mvccpb.Event, revisions []Revision) []*mvccpb.Event {
	for _, r := range revisions[max(len(revisions)-LastChanges, 0):] {
		last = append(last, r.Events[max(len(r.Events)-LastChanges, 0):]...)
	}
	return slices.Delete(last, 0, max(len(last)-LastChanges, 0))
}

// Reached returns the latest revision of the source. The error is a BrokenError if that is below rev.
func (r *Remote) Reached(ctx context.Context, rev ident.Revision) (ident.Revision, error) {
	latest, err := r.Revision(ctx)
	if err == nil && latest < rev {
		err = Broken("the source is at revision %d, and was at revision %d before: it was restored from a backup", latest, rev)
	}
	return latest, err
}

// HasHistory returns a BrokenError unless the source has reached rev and has made these changes up to there, which
// detects a source that was restored from a backup. Compacted changes are skipped.
func (r *Remote) HasHistory(ctx context.Context, rev ident.Revision, changes []*mvccpb.Event) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	if _, err := r.Reached(ctx, rev); err != nil {
		return err
	}
	return ForEachConcurrently(ctx, len(changes), func(ctx context.Context, i int) error {
		want := changes[i].Kv
		a, err := pb.NewKVClient(r.Conn).Range(ctx, &pb.RangeRequest{Key: want.Key, Revision: want.ModRevision, Serializable: true})
		switch {
		case Is(err, rpctypes.ErrCompacted):
			return nil
		case err != nil:
			return fmt.Errorf("look up revision %d: %w", want.ModRevision, err)
		case IsResultOf(changes[i], a.Kvs):
			return nil
		case slices.ContainsFunc(changes[i+1:], func(e *mvccpb.Event) bool {
			return e.Kv.ModRevision == want.ModRevision && string(e.Kv.Key) == string(want.Key)
		}):
			return nil // the same transaction has changed the key again
		}
		return Broken("revision %d of the source is not the one that was received: the source was restored from a backup", want.ModRevision)
	})
}

// IsResultOf reports whether kvs is what a read of the key of a change returns directly after that change.
func IsResultOf(change *mvccpb.Event, kvs []*mvccpb.KeyValue) bool {
	return change.Type == mvccpb.Event_DELETE && len(kvs) == 0 || len(kvs) == 1 && proto.Equal(kvs[0], change.Kv)
}

// FirstDifference returns the first key in which two sorted lists differ, or nil.
func FirstDifference(a, b []*mvccpb.KeyValue) []byte {
	for i := range max(len(a), len(b)) {
		switch {
		case i == len(a):
			return b[i].Key
		case i == len(b):
			return a[i].Key
		case !proto.Equal(a[i], b[i]):
			return []byte(min(string(a[i].Key), string(b[i].Key)))
		}
	}
	return nil
}
