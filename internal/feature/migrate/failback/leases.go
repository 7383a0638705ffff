package failback

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/throttle"
)

// The target is the etcd that the cluster's keys move back to. It must make no revision of its own. A fence is a
// CORRUPT alarm there: it stops all writes, so a lease that runs out keeps its keys until the fence is lowered.

const (
	unknownTTL = 3600 // of a lease that has ended at the cluster, so that only its end is still to come
	keepPause  = 100 * time.Millisecond
)

// leases are those of the target. It would end them by itself if nobody kept them alive.
type leases struct {
	*run
	renewer atomic.Pointer[target] // that of run, for the goroutine which keeps the leases alive
	mu      sync.Mutex
	byID    map[int64]*targetLease
	// wanted has the TTLs that the cluster has told since the last revisions arrived; 0 if a lease has ended.
	wanted map[int64]int64
}

func (l *leases) client() pb.LeaseClient { return pb.NewLeaseClient(l.target) }

// read lists the leases of the target etcd, renews them, and registers them to be kept alive. It stops at a lease that has run
// out and still has keys, and returns its id. Only the CORRUPT alarm keeps those keys: clearing it would delete them, in a
// revision that the cluster does not have.
func (l *leases) read(ctx context.Context) (expired int64, err error) {
	list, err := call(ctx, l.client().LeaseLeases, &pb.LeaseLeasesRequest{})
	if err != nil {
		return 0, fmt.Errorf("list the leases of the etcd: %w", err)
	}
	for _, s := range list.Leases {
		ttl, err := l.grantedTTL(ctx, s.ID)
		if err != nil {
			return 0, fmt.Errorf("keep the lease %x of the etcd alive: %w", uint64(s.ID), err)
		}
		if ttl > 0 {
			l.inherit(s.ID, ttl)
			continue
		}
		a, err := call(ctx, l.client().LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: s.ID, Keys: true})
		if err != nil {
			return 0, fmt.Errorf("ask the etcd for a lease: %w", err)
		}
		if len(a.Keys) > 0 {
			return s.ID, nil
		}
	}
	// After a cut-over the leader renews a lease only shortly before its end, which keepAlive may miss.
	if err := l.renewAll(ctx); err != nil {
		return 0, fmt.Errorf("keep the leases of the etcd alive: %w", err)
	}
	return 0, nil
}

// grantedTTL returns the granted TTL of a lease at the target, or 0 if the lease has run out. It renews a lease
// that has less than a second left.
func (l *leases) grantedTTL(ctx context.Context, id int64) (int64, error) {
	for began := time.Now(); ; {
		a, err := call(ctx, l.client().LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: id})
		switch {
		case err != nil || a.TTL < 0:
			return 0, err
		case a.TTL > 0:
			return a.GrantedTTL, nil
		}
		// A TTL of 0 is up to a second before or after the end. After it, a fenced etcd does not answer a renewal.
		asked, cancel := context.WithTimeout(ctx, time.Second)
		ttls, err := l.renew(asked, &targetLease{id: id})
		unanswered := asked.Err() != nil
		cancel()
		if err == nil {
			return ttls[0], nil
		}
		if !unanswered || ctx.Err() != nil || time.Since(began) > callTimeout {
			return 0, err
		}
	}
}

// assume records the cluster's leases in b as those of the target, which got them before the cluster handed over.
func (l *leases) assume(b *holdfastpb.FollowBesideResponse) {
	for _, s := range b.Leases {
		l.set(s.Id, s.Ttl)
	}
}

// get returns the TTL of a lease at the target, or 0 if it has none.
func (l *leases) get(id int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t := l.byID[id]; t != nil {
		return int64(t.TTL / time.Second)
	}
	return 0
}

// set records that the target has a lease with this TTL in seconds, so that it is kept alive.
func (l *leases) set(id, ttl int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.byID[id] = &targetLease{id: id, WatchedLease: source.WatchedLease{TTL: time.Duration(ttl) * time.Second}}
}

func (l *leases) forget(id int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.byID, id)
}

// wantedTTL returns the TTL that a lease must have at the target. A client may have revoked a lease, and granted
// its id again with another TTL.
func (l *leases) wantedTTL(ctx context.Context, id int64) (int64, error) {
	ttl, told := l.wanted[id]
	if !told {
		a, err := call(ctx, pb.NewLeaseClient(l.Cluster.ActiveConnection()).LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: id})
		if err != nil {
			return 0, fmt.Errorf("ask this cluster for the lease %x: %w", uint64(id), err)
		}
		ttl = a.GrantedTTL
		l.wanted[id] = ttl
	}
	return cmp.Or(ttl, l.get(id), unknownTTL), nil
}

// grant makes sure that the target has the leases that the changes of its next revision name.
func (l *leases) grant(ctx context.Context, r Revision) error {
	for _, id := range source.LeasesOf(r.Changes) {
		ttl, err := l.wantedTTL(ctx, int64(id))
		if err == nil {
			err = l.copy(ctx, int64(id), ttl)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ready grants at the target etcd the leases of a revision that is to be sent before the earlier ones are answered. It reports
// false if that revision has to wait: a lease exists there with another TTL, or a request has failed. The error comes again when
// it is the revision's turn.
func (l *leases) ready(ctx context.Context, r Revision) bool {
	for _, c := range r.Changes {
		if id := c.Kv.Lease; id != 0 && l.get(id) != 0 {
			if ttl, err := l.wantedTTL(ctx, id); err != nil || ttl != l.get(id) {
				return false
			}
		}
	}
	return l.grant(ctx, r) == nil
}

// copy grants a lease at the target. It replaces one with another TTL, unless that has keys.
func (l *leases) copy(ctx context.Context, id, ttl int64) error {
	if have := l.get(id); have != 0 && have != ttl {
		if err := l.drop(ctx, id); err != nil {
			return err
		}
	}
	for l.get(id) == 0 {
		granted := ttl
		err := do(ctx, l.client().LeaseGrant, &pb.LeaseGrantRequest{ID: id, TTL: ttl})
		if errors.Is(err, rpctypes.ErrLeaseExist) {
			// Another process has granted it, or it has run out behind the fence and would take new keys with it.
			if granted, err = l.grantedTTL(ctx, id); err == nil && granted <= 0 {
				if err = l.drop(ctx, id); err == nil {
					throttle.Sleep(ctx, keepPause)
					continue
				}
			}
		}
		if err != nil {
			return fmt.Errorf("grant the lease %x at the etcd: %w", uint64(id), err)
		}
		l.set(id, granted)
		break
	}
	return nil
}

// drop revokes a lease at the target, unless it has keys: that would make a revision.
func (l *leases) drop(ctx context.Context, id int64) error {
	a, err := call(ctx, l.client().LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: id, Keys: true})
	if err == nil && len(a.Keys) == 0 {
		l.forget(id)
		err = do(ctx, l.client().LeaseRevoke, &pb.LeaseRevokeRequest{ID: id}, rpctypes.ErrLeaseNotFound)
	}
	if err != nil {
		return fmt.Errorf("revoke the lease %x at the etcd: %w", uint64(id), err)
	}
	return nil
}

// sync makes the leases of the target etcd those of the cluster. It first replays the revisions up to the cluster's list of
// leases, so that the keys of ended leases are gone. It returns the cluster's leases and users, or a ForeignError if the etcd has
// made a revision by itself.
func (l *leases) sync(ctx context.Context) (*holdfastpb.FollowBesideResponse, error) {
	if err := l.settle(ctx); err != nil {
		return nil, err
	}
	// The target is asked first, so that a lease which only the target has is really gone. Its list is that of one
	// member, which must not be behind.
	at, err := latestRevision(ctx, l.target.Client)
	if err != nil {
		return nil, fmt.Errorf("ask the etcd for its revision: %w", err)
	}
	list, err := call(ctx, l.client().LeaseLeases, &pb.LeaseLeasesRequest{})
	if err != nil {
		return nil, fmt.Errorf("list the leases of the etcd: %w", err)
	}
	onlyAtTarget := make(map[int64]bool, len(list.Leases))
	for _, s := range list.Leases {
		onlyAtTarget[s.ID] = true
	}
	l.mu.Lock()
	maps.DeleteFunc(l.byID, func(id int64, _ *targetLease) bool { return !onlyAtTarget[id] })
	l.mu.Unlock()
	b, err := l.leasesAndUsers(ctx)
	if err == nil {
		err = l.checkNotHandedOver(ctx)
	}
	if err == nil {
		err = l.advance(ctx, b.Header.Revision)
	}
	if err != nil {
		return nil, err
	}
	if at > max(l.at.Load(), l.reached) {
		return nil, &ForeignError{at}
	}
	for _, s := range b.Leases {
		delete(onlyAtTarget, s.Id)
		if err := l.copy(ctx, s.Id, s.Ttl); err != nil {
			return nil, err
		}
	}
	for id := range onlyAtTarget {
		if err := l.drop(ctx, id); err != nil {
			return nil, err
		}
	}
	return b, nil
}
