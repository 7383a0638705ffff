package source

import (
	"context"
	"fmt"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
)

// Leases returns the ids of all leases of the source.
func (r *Remote) Leases(ctx context.Context) ([]ident.LeaseID, error) {
	// The list is that of one member, so this member must not be behind.
	if _, err := r.Revision(ctx); err != nil {
		return nil, err
	}
	list, err := pb.NewLeaseClient(r.Conn).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		return nil, fmt.Errorf("list the leases: %w", err)
	}
	ids := make([]ident.LeaseID, len(list.Leases))
	for i, l := range list.Leases {
		ids[i] = ident.LeaseID(l.ID)
	}
	return ids, nil
}

// Granted returns the leases with the TTLs that they were granted with. Those that have ended meanwhile are left out.
func (r *Remote) Granted(ctx context.Context, ids []ident.LeaseID) ([]command.LeaseGrant, error) {
	granted := make([]command.LeaseGrant, len(ids))
	err := ForEachConcurrently(ctx, len(ids), func(ctx context.Context, i int) error {
		l, err := r.TimeToLive(ctx, ids[i])
		if err == nil && l.TTL >= 0 {
			granted[i] = command.LeaseGrant{ID: ids[i], TTL: min(l.GrantedTTL, lease.MaxTTL)}
		}
		return err
	})
	return slices.DeleteFunc(granted, func(g command.LeaseGrant) bool { return g.TTL <= 0 }), err
}

// TimeToLive returns the remaining and the granted TTL of a lease.
func (r *Remote) TimeToLive(ctx context.Context, id ident.LeaseID) (*pb.LeaseTimeToLiveResponse, error) {
	l, err := pb.NewLeaseClient(r.Conn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: int64(id)})
	if err != nil {
		return nil, fmt.Errorf("ask for the TTL of lease %x: %w", uint64(id), err)
	}
	return l, nil
}

// KeepAlive renews leases once, and returns their TTLs: 0 for one that does not exist.
func (r *Remote) KeepAlive(ctx context.Context, ids []ident.LeaseID) (ttls []int64, err error) {
	if len(ids) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	stream, err := pb.NewLeaseClient(r.Conn).LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	return Renew(stream, ids)
}

// Renew renews leases on an open keep-alive stream, and returns their TTLs in order: 0 for one that does not exist. It sends all
// requests without waiting for answers. After an error the caller must end the stream.
func Renew[ID ~int64](stream pb.Lease_LeaseKeepAliveClient, ids []ID) (ttls []int64, err error) {
	var sending sync.WaitGroup
	sending.Go(func() {
		for _, id := range ids {
			if stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}) != nil {
				return // Recv says why
			}
		}
	})
	for range ids {
		a, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		ttls = append(ttls, a.TTL)
	}
	sending.Wait()
	return ttls, nil
}

// LeasesOf returns the leases that some changes attach keys to, each once.
func LeasesOf(changes []*mvccpb.Event) (ids []ident.LeaseID) {
	seen := map[int64]bool{0: true}
	for _, e := range changes {
		if !seen[e.Kv.Lease] {
			seen[e.Kv.Lease] = true
			ids = append(ids, ident.LeaseID(e.Kv.Lease))
		}
	}
	return ids
}
