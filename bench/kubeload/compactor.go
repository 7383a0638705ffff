package kubeload

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// compactKey is the key with which apiservers agree on who compacts.
const compactKey = "compact_rev_key"

// A compactor compacts like apiservers do: at each interval at the revision of the previous
// interval. A single one is sufficient, because the others would lose the transaction.
type compactor struct {
	kv        pb.KVClient
	version   int64 // version of compactKey
	revision  int64 // next revision to compact at, or 0
	compacted int   // number of compactions
}

// run compacts until the context ends. The first round starts immediately and only reads the
// revision.
func (c *compactor) run(ctx context.Context, interval time.Duration) error {
	for {
		err := c.round(ctx)
		if ctx.Err() != nil {
			return nil
		}
		// If the server is overloaded, an apiserver tries again at the next interval.
		if err != nil && status.Code(err) != codes.Unavailable && status.Code(err) != codes.ResourceExhausted {
			return fmt.Errorf("compact at revision %d: %w", c.revision, err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(interval):
		}
	}
}

func (c *compactor) round(ctx context.Context) error {
	key := []byte(compactKey)
	a, err := c.kv.Txn(ctx, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{Version: c.version}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: strconv.AppendInt(nil, c.revision, 10)}}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}},
	})
	if err != nil {
		return err
	}
	if !a.Succeeded {
		// The answer to an earlier round was lost. Use the current version in the next round.
		for _, kv := range a.Responses[0].GetResponseRange().GetKvs() {
			c.version = kv.Version
		}
		c.revision = a.Header.Revision
		return nil
	}
	c.version++
	revision := c.revision
	c.revision = a.Header.Revision
	if revision == 0 {
		return nil
	}
	if _, err := c.kv.Compact(ctx, &pb.CompactionRequest{Revision: revision}); err != nil {
		return err
	}
	c.compacted++
	return nil
}
