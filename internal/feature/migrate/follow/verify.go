package follow

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
)

// A proof is the result of comparing all keys with the source (the followed cluster) at one revision. It is kept in the
// log, and taking over from the source (the cut-over) needs a recent one. It counts only for the watch that was open
// then, because the source may have been restored from a backup between two watches.

// proofAge is for how long a proof of equality counts.
const proofAge = time.Hour

// withdrawn reports whether the last comparison has found a difference. Such a proof has no time.
func withdrawn(p machine.Proof) bool { return p.Revision > 0 && p.Time == 0 }

// verifiedWatch returns the open watch if the keys are known to be equal since it was opened, or else nil.
func (f *Follower) verifiedWatch() *source.Watch {
	if w := f.openWatch(); w != nil && w.Verified.Load() && time.Since(time.Unix(0, f.Node.Following().Proof.Time)) <= proofAge {
		return w
	}
	return nil
}

// openWatch returns the watch from which this member follows, or nil.
func (f *Follower) openWatch() *source.Watch {
	if changes := f.changes.Load(); changes != nil {
		return changes.Watch()
	}
	return nil
}

// verify serves the RPC Verify: it compares the keys with the source's, and records the result in the log. A difference is
// recorded with the time 0, which withdraws an earlier success. A success also marks the open watch as verified, which a cut-over
// requires.
func (f *Follower) verify(ctx context.Context, _ *holdfastpb.FollowVerifyRequest) (*holdfastpb.FollowVerifyResponse, error) {
	now := f.Node.Following()
	switch {
	case now.State == machine.Broken:
		return nil, fmt.Errorf("this cluster can no longer follow the source: %s", now.Reason)
	case now.State == machine.Alone:
		return nil, fmt.Errorf("%w: its state is %v", machine.ErrEpoch, now.State)
	case f.source == nil:
		return nil, ErrNoSource
	}
	// The store must have all that earlier watches have brought. Otherwise a cut-over compares again.
	watch := f.openWatch()
	coversWatch := watch != nil && f.awaitRevision(ctx, watch.After, source.CallTimeout)
	a, err := f.compare(ctx, now)
	if err != nil {
		return nil, err
	}
	proved := command.Follow{Op: command.FollowProved, Epoch: now.Epoch, Revision: ident.Revision(a.Proof.Revision), Hash: a.Proof.Hash, Time: a.Proof.Time}
	for {
		if !a.Equal {
			proved.Revision, proved.Time = max(proved.Revision, f.Node.Following().Proof.Revision), 0
		}
		// The refusal means that a comparison at a later revision has ended meanwhile.
		if err = f.Node.Follow(ctx, &proved); !errors.Is(err, machine.ErrNotFinal) {
			break
		}
		if err = nil; a.Equal {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	if a.Equal && coversWatch {
		watch.Verified.Store(true)
	}
	a.Header = f.header()
	return a, nil
}

// differs describes a comparison that has found a difference.
func differs(a *holdfastpb.FollowVerifyResponse) string {
	if a.Difference != "" {
		return a.Difference
	}
	return fmt.Sprintf("the keys are not equal at revision %d: hash %08x here and %08x at the source", a.Proof.Revision, a.Proof.Hash, a.SourceHash)
}

// compare compares all keys at the last revision that both clusters have. An etcd lets its writers wait while
// it hashes, so a member that does not lead is asked.
func (f *Follower) compare(ctx context.Context, now *machine.Following) (*holdfastpb.FollowVerifyResponse, error) {
	r, err := f.source.ConnectToCluster(ctx, now.Source, true)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	rev, keysAt := now.Final, now.Final
	if now.State != machine.TookOver {
		rev = f.Node.Applied().Revision
	}
	if _, err := r.Revision(ctx); err != nil { // it has applied rev when this returns
		return nil, err
	}
	there, err := pb.NewMaintenanceClient(r.Conn).HashKV(ctx, &pb.HashKVRequest{Revision: int64(rev)})
	if err != nil && !source.Is(err, rpctypes.ErrCompacted) {
		return nil, fmt.Errorf("ask for the hash of all keys: %w", err)
	}
	a := &holdfastpb.FollowVerifyResponse{Proof: &holdfastpb.FollowProof{Revision: int64(rev), Time: time.Now().UnixNano()}}
	if err == nil && there.CompactRevision < int64(rev) {
		here, err := f.Node.KV().EtcdHash(ctx, rev, ident.Revision(there.CompactRevision))
		if err != nil && !errors.Is(err, mvcc.ErrCompacted) {
			return nil, fmt.Errorf("hash the keys here: %w", err)
		}
		a.Proof.Hash, a.SourceHash, a.Equal = here.Hash, there.Hash, here.Hash == there.Hash
		if err == nil && (a.Equal || !f.hasNoKeys(ctx, rev)) {
			return a, nil
		}
	}
	// Versions of etcd hash differently at the compacted revision, and the hash of no keys covers what an etcd
	// has not deleted yet. So the keys themselves are compared.
	a.Proof.Hash, a.SourceHash = 0, 0
	if a.Difference, err = f.compareKeys(ctx, r, keysAt, false); err != nil {
		return nil, err
	}
	a.Equal = a.Difference == ""
	return a, nil
}

// hasNoKeys reports whether this cluster has no key at a revision.
func (f *Follower) hasNoKeys(ctx context.Context, rev ident.Revision) bool {
	kvs, _, _, err := f.page(ctx, source.AllKeys, rev)
	return err == nil && len(kvs) == 0
}
