package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A step is an operation of Kubernetes on an object.
type step int

const (
	create step = iota
	update
	remove
)

// objects writes like Kubernetes: it creates all objects, then updates them, and then deletes them.
// Each transaction compares the revision of the previous one.
func objects(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	if err := t.warm(ctx, v, puts(100, t.scale.Operations)); err != nil {
		return nil, err
	}
	revisions := make([]int64, t.scale.Operations/2)
	var figures []figure
	for s, name := range []string{"create", "update", "delete"} {
		l := load{clients: 100, operations: len(revisions), do: func(ctx context.Context, kv api, r *rand.Rand, n int) error {
			a, err := kv.Txn(ctx, objectTxn(objectKey(n), revisions[n], value(r), step(s)))
			if err != nil {
				return err
			}
			if !a.Succeeded {
				return fmt.Errorf("the %s of %q met another revision than %d", name, objectKey(n), revisions[n])
			}
			revisions[n] = a.Header.Revision
			return nil
		}}
		c, err := t.cost(ctx, v, l)
		if err != nil {
			return nil, err
		}
		figures = append(figures,
			figure{metric: "cpu/" + name, unit: "µs", value: c.perOperation},
			figure{metric: name + " rate", unit: "op/s", value: c.rate()})
	}
	return figures, v.Stop(syscall.SIGTERM)
}

// objectKey returns a key that the warm-up does not use.
func objectKey(n int) []byte { return keyOf(-1 - n) }

// objectTxn returns the transaction of a step. A create compares with revision 0 and has no failure
// branch. The others read the current object if the comparison fails.
func objectTxn(key []byte, revision int64, value []byte, s step) *pb.TxnRequest {
	t := &pb.TxnRequest{Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}}}
	if s == remove {
		t.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}}
	} else {
		t.Success = []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value}}}}
	}
	if s != create {
		t.Failure = []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}}
	}
	return t
}
