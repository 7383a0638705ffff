package apisim

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// group is the keys of one lease, which are written in one revision and deleted in another.
type group struct {
	size    int
	created int64 // the revision; 0 while it is unknown
	deleted int64 // a revision at which the keys are gone; 0 while none is known
}

// The sizes of groups. A small one ends with its lease. A large one is deleted as a range, which spills only after
// some hundred keys.
const (
	smallGroup = 6
	largeGroup = 520
)

var groupsStart, groupsEnd = []byte("group/"), []byte("group0")

// groups is the ledger of all groups, by lease.
type groups struct{ sync.Map }

// writeGroups writes three groups and deletes them at the same time, while others read the store in all ways (A5).
func (c *client) writeGroups() {
	for ; c.active(); time.Sleep(c.between(500, 3000)) {
		leases := []int64{c.writeGroup(), c.writeGroup(), c.writeGroup()}
		var calls sync.WaitGroup
		for _, lease := range leases {
			deleter, reader := c.fork(), c.fork()
			calls.Go(func() { deleter.deleteGroup(lease) })
			calls.Go(func() { reader.readLease(lease) })
		}
		for _, s := range sources {
			reader := c.fork()
			calls.Go(func() { reader.readState(s) })
		}
		calls.Wait()
	}
}

// writeGroup tries once to write a group, and returns its lease.
func (c *client) writeGroup() int64 {
	lease, g, txn := c.grant(), group{size: smallGroup}, &pb.TxnRequest{}
	if c.IntN(100) == 0 {
		g.size = largeGroup
	}
	for i := range g.size {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "%s%x/%d", groupsStart, lease, i), Lease: lease}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	c.groups.Store(lease, g)
	_ = c.try(time.Second, func(ctx context.Context, conn *grpc.ClientConn) error {
		r, err := pb.NewKVClient(conn).Txn(ctx, txn)
		g.created = r.GetHeader().GetRevision()
		return err
	})
	c.groups.Store(lease, g)
	return lease
}

func (c *client) deleteGroup(lease int64) {
	g := c.groups.get(lease)
	_ = c.try(time.Second, func(ctx context.Context, conn *grpc.ClientConn) error {
		if g.size == largeGroup {
			prefix := fmt.Sprintf("%s%x", groupsStart, lease)
			return errorOf(pb.NewKVClient(conn).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0")}))
		}
		r, err := pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease})
		g.deleted = r.GetHeader().GetRevision()
		return err
	})
	c.groups.Store(lease, g)
}

func (gs *groups) get(lease int64) group {
	g, _ := gs.Load(lease)
	return g.(group)
}

// allows reports whether a state at a revision can have this many keys of the group, with or without its lease.
func (g group) allows(revision int64, keys int, hasLease bool) bool {
	switch written := g.created != 0 && revision >= g.created; {
	case keys == 0: // a small group that was written ends only with its lease
		return !written || !hasLease || g.size == largeGroup
	case revision < g.created, g.deleted != 0 && revision >= g.deleted:
		return false
	}
	return keys == g.size && hasLease
}

// readLease lists the keys of a lease at about the moment of its end.
func (c *client) readLease(lease int64) {
	time.Sleep(c.between(0, 3))
	_ = c.try(time.Second, func(ctx context.Context, conn *grpc.ClientConn) error {
		r, err := pb.NewLeaseClient(conn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: lease, Keys: true})
		if g := c.groups.get(lease); err == nil {
			c.check("TimeToLive", g.allows(r.Header.Revision, len(r.Keys), r.TTL >= 0),
				"A5: TimeToLive at revision %d has the TTL %d and %d keys of %+v", r.Header.Revision, r.TTL, len(r.Keys), g)
		}
		return err
	})
}

// readState reads all groups from a source during the spills of some, and compares them with the ledger.
func (c *client) readState(from source) {
	time.Sleep(c.between(0, 200))
	_ = c.try(2*time.Second, func(ctx context.Context, conn *grpc.ClientConn) error {
		s := &state{keys: map[string]int64{}, leases: map[int64]bool{}}
		if err := from.read(ctx, c.run, conn, s); err != nil {
			return err
		}
		count := map[int64]int{}
		for key, lease := range s.keys {
			count[lease]++
			c.check(from.name, lease == 0 || s.leases[lease], "A5: %s has the key %s without its lease", from.name, key)
		}
		for id, g := range c.groups.Range {
			lease := id.(int64)
			c.check(from.name, g.(group).allows(s.revision, count[lease], s.leases[lease]),
				"A5: %s at revision %d has %d keys of %+v (with its lease: %v)", from.name, s.revision, count[lease], g, s.leases[lease])
		}
		return nil
	})
}
