package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/kubeobject"
	"holdfast/internal/testkit/launch"
)

// startPageKeys is the page size of an apiserver that reads all objects from a server without
// RangeStream.
const startPageKeys = 10_000

// readRegistry reads all objects, like an apiserver at its start. It uses RangeStream, or pages if
// the server does not support that. It returns the number of objects and the duration.
func readRegistry(ctx context.Context, v *launch.Member) (keys int, took time.Duration, err error) {
	c, err := connect(v, false)
	if err != nil {
		return 0, 0, err
	}
	defer c.Close()
	request := &pb.RangeRequest{Key: []byte("/registry/"), RangeEnd: []byte("/registry0")}
	encoded, err := proto.Marshal(request)
	if err != nil {
		return 0, 0, err
	}
	began := time.Now()
	t := &fieldCounter{field: rangeKvs, wrapped: true}
	ended := make(chan error, 1)
	if _, err := c.open("/etcdserverpb.KV/RangeStream", encoded, false, t, func(err error) { ended <- err }); err != nil {
		return 0, 0, err
	}
	select {
	case err = <-ended:
	case <-ctx.Done():
		return 0, 0, context.Cause(ctx)
	}
	keys, count := int(t.elements.Load()), int(t.numbers[rangeCount])
	if status.Code(err) == codes.Unimplemented {
		keys, count, err = readPages(ctx, c, request)
	}
	if err == nil && keys != count {
		err = fmt.Errorf("%d keys came, and the server says that there are %d", keys, count)
	}
	return keys, time.Since(began), err
}

// readPages reads a range in pages at one revision. It returns the number of keys, and the count in
// the first page.
func readPages(ctx context.Context, c *connection, request *pb.RangeRequest) (keys, count int, err error) {
	request.Limit = startPageKeys
	for {
		a, err := api{conn: c}.list(ctx, request)
		if err != nil {
			return keys, count, err
		}
		if count == 0 {
			count, request.Revision = a.count, a.revision
		}
		keys += a.keys
		if !a.more {
			return keys, count, nil
		}
		request.Key = append(a.last, 0)
	}
}

// fillRegistry creates the objects of a cluster and returns their revisions. The result has space
// for pods that are created during length.
func fillRegistry(
	ctx context.Context, v *launch.Member, z kubeSize, length time.Duration,
) (revisions [kubeobject.Kinds][]int64, err error) {
	coming := schedule{z.churn}.before(length) + 1
	revisions[kubeobject.Lease], revisions[kubeobject.Node], revisions[kubeobject.Pod] = make([]int64,
		z.nodes), make([]int64, z.nodes), make([]int64, z.pods+coming)
	for k, number := range [kubeobject.Kinds]int{kubeobject.Lease: z.nodes, kubeobject.Node: z.nodes,
		kubeobject.Pod: z.pods} {
		k := kubeobject.Kind(k)
		if number == 0 {
			continue
		}
		// as many as fit into a message, including their keys
		together := min(maxMessageBytes/(k.ValueBytes()+150), keysTogether)
		l := load{clients: 20, operations: (number + together - 1) / together, do: func(ctx context.Context, kv api, _ *rand.Rand, n int) error {
			txn := &pb.TxnRequest{}
			some := revisions[k][n*together : min(number, (n+1)*together)]
			for i := range some {
				object := n*together + i
				put := &pb.PutRequest{Key: k.Key(object), Value: k.Value(nil, object, time.Since(epoch))}
				if z.encrypted {
					kubeobject.Scramble(put.Value)
				}
				txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
			}
			a, err := kv.Txn(ctx, txn)
			if err != nil {
				return err
			}
			for i := range some {
				some[i] = a.Header.Revision
			}
			return nil
		}}
		if _, err := l.run(ctx, v); err != nil {
			return revisions, err
		}
	}
	return revisions, nil
}
