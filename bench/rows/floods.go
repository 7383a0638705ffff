package rows

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/load"
)

// A flood is an application with a bug, which sends more writes than any cluster can apply.
type flood struct {
	name        string
	callers     int // at the full scale, as is connections
	connections int // to each member
	call        func(ctx context.Context, conn *grpc.ClientConn, caller int) error
	scans       bool // it needs the keys of manyPrefix
}

// scannedKeys is the number of keys that a scanning transaction compares, at the full scale.
const scannedKeys = 100_000

var floods = []flood{
	{name: "32 large puts", callers: 32, connections: 1, call: putOf(1_000_000)},
	{name: "200 large puts", callers: 200, connections: 1, call: putOf(1_000_000)},
	{name: "20,000 small puts", callers: 20_000, connections: 1, call: putOf(256)},
	{name: "retried scans", callers: 64, connections: 1, call: impatientScan, scans: true},
	{name: "a herd of connections", callers: 900, connections: 300, call: impatientScan, scans: true},
	{name: "a herd of lock waiters", callers: 5000, connections: 1, call: waitForMutex},
}

func putOf(size int) func(context.Context, *grpc.ClientConn, int) error {
	return func(ctx context.Context, conn *grpc.ClientConn, caller int) error {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "/flood/%d", caller), Value: load.Noise[:size]}
		_, err := pb.NewKVClient(conn).Put(ctx, put)
		return err
	}
}

// impatientScan puts a key if none of many keys has changed, and gives up after half a second.
func impatientScan(ctx context.Context, conn *grpc.ClientConn, _ int) error {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	r := prefixRange(manyPrefix)
	put := &pb.PutRequest{Key: []byte("/flood/scanned")}
	_, err := pb.NewKVClient(conn).Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: r.Key, RangeEnd: r.RangeEnd, Target: pb.Compare_MOD, Result: pb.Compare_LESS,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: 1 << 40}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
	})
	return err
}

// waitForMutex sends the requests with which a new session queues for a concurrency.Mutex. It never gets the lock.
func waitForMutex(ctx context.Context, conn *grpc.ClientConn, _ int) error {
	const prefix = "/flood/mutex/"
	session, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: longTTL})
	if err != nil {
		return err
	}
	put := &pb.PutRequest{Key: fmt.Appendf(nil, "%s%x", prefix, session.ID), Lease: session.ID}
	waiter := prefixRange(prefix)
	waiter.Limit, waiter.SortTarget, waiter.SortOrder = 1, pb.RangeRequest_CREATE, pb.RangeRequest_ASCEND
	queued, err := pb.NewKVClient(conn).Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: put.Key, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{}}},
		Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: put}},
			{Request: &pb.RequestOp_RequestRange{RequestRange: waiter}},
		},
	})
	if err != nil {
		return err
	}
	waiter.SortOrder, waiter.MaxCreateRevision = pb.RangeRequest_DESCEND, queued.Header.Revision-1
	if _, err = pb.NewKVClient(conn).Range(ctx, waiter); err == nil {
		<-ctx.Done()
	}
	return err
}
