package kubeload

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
	"holdfast/bench/load"
	"holdfast/bench/wire"
	"holdfast/internal/testkit/launch"
)

// startPageKeys is the page size of an apiserver that reads all objects from a server without
// RangeStream.
const startPageKeys = 10_000

// ReadRegistry reads all objects, like an apiserver at its start. It uses RangeStream, or pages if
// the server does not support that. It returns the number of objects and the duration.
func ReadRegistry(ctx context.Context, v *launch.Member) (keys int, took time.Duration, err error) {
	c, err := wire.Connect(v, false)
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
	t := &wire.FieldCounter{Field: wire.RangeKvs, Wrapped: true}
	ended := make(chan error, 1)
	if _, err := c.Open("/etcdserverpb.KV/RangeStream", encoded, false, t,
		func(err error) { ended <- err }); err != nil {
		return 0, 0, err
	}
	select {
	case err = <-ended:
	case <-ctx.Done():
		return 0, 0, context.Cause(ctx)
	}
	keys, count := int(t.Elements.Load()), int(t.Numbers[wire.RangeCount])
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
func readPages(ctx context.Context, c *wire.Connection, request *pb.RangeRequest) (keys, count int, err error) {
	request.Limit = startPageKeys
	for {
		a, err := c.List(ctx, request)
		if err != nil {
			return keys, count, err
		}
		if count == 0 {
			count, request.Revision = a.Count, a.Revision
		}
		keys += a.Keys
		if !a.More {
			return keys, count, nil
		}
		request.Key = append(a.Last, 0)
	}
}

// FillRegistry creates the objects of a cluster and returns their revisions. The result has space
// for pods that are created during length.
func FillRegistry(
	ctx context.Context, v *launch.Member, z Size, length time.Duration,
) (revisions [kubeobject.Kinds][]int64, err error) {
	coming := load.Schedule{PerSecond: z.Churn}.Before(length) + 1
	revisions[kubeobject.Lease] = make([]int64, z.Nodes)
	revisions[kubeobject.Node] = make([]int64, z.Nodes)
	revisions[kubeobject.Pod] = make([]int64, z.Pods+coming)
	numbers := [kubeobject.Kinds]int{kubeobject.Lease: z.Nodes, kubeobject.Node: z.Nodes, kubeobject.Pod: z.Pods}
	for k, number := range numbers {
		k := kubeobject.Kind(k)
		if number == 0 {
			continue
		}
		// as many as fit into a message, including their keys
		together := min(wire.MaxMessageBytes/(k.ValueBytes()+150), load.KeysTogether)
		l := load.Load{Clients: 20, Operations: (number + together - 1) / together,
			Do: func(ctx context.Context, kv load.API, _ *rand.Rand, n int) error {
				txn := &pb.TxnRequest{}
				some := revisions[k][n*together : min(number, (n+1)*together)]
				for i := range some {
					object := n*together + i
					put := &pb.PutRequest{Key: k.Key(object), Value: k.Value(nil, object, time.Since(load.Epoch))}
					if z.Encrypted {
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
		if _, err := l.Run(ctx, v); err != nil {
			return revisions, err
		}
	}
	return revisions, nil
}
