package failback

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/throttle"
)

// The target is the etcd at which the cluster's revisions are replayed. r.at is the revision that it has reached.

// pageKeys is how many keys are compared at a time.
const pageKeys = 500

// DiffersError means that the target does not hold an earlier state of the cluster.
type DiffersError struct {
	Revision int64
	Key      []byte
}

func (e *DiffersError) Error() string {
	return fmt.Sprintf("the etcd is not an earlier state of this cluster: at revision %d the key %q is not the same. Nothing was changed there. %s",
		e.Revision, e.Key, SeeBackBySnapshot)
}

// sameKeys compares all keys of both sides at a revision. It only reads, so it is safe on an unknown target.
func (r *run) sameKeys(ctx context.Context, revision int64) error {
	page := []clientv3.OpOption{clientv3.WithFromKey(), clientv3.WithRev(revision), clientv3.WithLimit(pageKeys)}
	for from := "\x00"; ; {
		here, err := r.Cluster.Get(ctx, from, page...)
		if err != nil {
			return r.historyGone(err, revision)
		}
		there, err := r.target.Get(ctx, from, page...)
		if err != nil {
			return fmt.Errorf("read the keys of the etcd: %w", err)
		}
		if key := source.FirstDifference(here.Kvs, there.Kvs); key != nil {
			return &DiffersError{revision, key}
		}
		if len(here.Kvs) == 0 || !here.More && !there.More {
			return nil
		}
		from = string(here.Kvs[len(here.Kvs)-1].Key) + "\x00"
	}
}

var errHistoryGone = errors.New("this cluster has compacted its history beyond that")

// historyGone explains why the cluster cannot tell what came after a revision.
func (r *run) historyGone(err error, revision int64) error {
	if errors.Is(err, rpctypes.ErrCompacted) {
		return fmt.Errorf("the etcd is at revision %d, and %w. %s", revision, errHistoryGone, SeeBackBySnapshot)
	}
	return fmt.Errorf("read the keys of this cluster: %w", err)
}

// errHash means that the hashes differ although every revision was replayed.
var errHash = errors.New("the hash of all keys is not the same at the etcd. " + SeeBackBySnapshot)

// proofTries is how often a hash is asked for while compactions come between.
const proofTries = 10

// verifyHash compares HashKV of the target etcd and of the cluster at the etcd's revision. The hash depends on the compacted
// revision, so it retries if a compaction comes between. Where the hashes cannot be compared, it compares the keys themselves.
func (r *run) verifyHash(ctx context.Context) error {
	for range proofTries {
		// An etcd can only hash what it would have after its own compaction, so it must not be behind.
		if err := r.compact(ctx); err != nil {
			return err
		}
		at := r.at.Load()
		there, err := pb.NewMaintenanceClient(r.target.ActiveConnection()).HashKV(ctx, &pb.HashKVRequest{Revision: at})
		if err = rpctypes.Error(err); errors.Is(err, rpctypes.ErrFutureRev) { // this member is behind the others
			throttle.Sleep(ctx, retryPause)
			continue
		}
		if errors.Is(err, rpctypes.ErrCompacted) || err == nil && there.CompactRevision >= at {
			return r.sameKeys(ctx, at) // versions of etcd hash differently there
		}
		if err != nil {
			return fmt.Errorf("ask the etcd for the hash of all keys: %w", err)
		}
		here, err := holdfastpb.NewClusterClient(r.Cluster.ActiveConnection()).Hash(ctx, &holdfastpb.HashRequest{Revision: at, Compacted: there.CompactRevision})
		switch {
		case status.Code(err) == codes.OutOfRange, err == nil && here.Compacted > there.CompactRevision: // it was compacted meanwhile
			throttle.Sleep(ctx, retryPause)
		case err != nil:
			return fmt.Errorf("hash the keys of this cluster: %w", err)
		case here.Unordered:
			return r.sameKeys(ctx, at)
		case here.Hash == there.Hash:
			return nil
		default:
			return r.checkBothEmpty(ctx, at)
		}
	}
	return errors.New("the hashes of all keys cannot be compared, because the history keeps being compacted: try again")
}

// checkBothEmpty returns errHash unless neither side has a key at a revision. An etcd's hash of no keys covers what it
// has not deleted yet.
func (r *run) checkBothEmpty(ctx context.Context, revision int64) error {
	for _, c := range []*clientv3.Client{r.Cluster, r.target.Client} {
		a, err := c.Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithCountOnly(), clientv3.WithRev(revision))
		if err != nil || a.Count > 0 {
			return errHash
		}
	}
	return nil
}

// compact compacts the target as far as the cluster. It does nothing if the cluster does not tell how far that is.
func (r *run) compact(ctx context.Context) error {
	asked, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := r.Cluster.Get(asked, "\x00", clientv3.WithRev(1), clientv3.WithCountOnly()); !errors.Is(err, rpctypes.ErrCompacted) {
		return nil
	}
	refusal := <-r.Cluster.Watch(asked, "\x00", clientv3.WithRev(1)) // it names the compacted revision
	if revision := min(refusal.CompactRevision, r.at.Load()); revision > 1 {
		if _, err := r.target.Compact(ctx, revision); err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
			return fmt.Errorf("compact the history of the etcd: %w", err)
		}
	}
	return nil
}
