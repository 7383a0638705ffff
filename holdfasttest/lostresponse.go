package holdfasttest

import (
	"context"
	"path"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// LoseNextResponse loses the response to the client's next successful write. The cluster applies the write, but the
// call fails with the gRPC code Unavailable, as if its connection had broken. Other calls and streams go on.
//
// The writes are Put, Delete, a Txn that executes one of them, Compact, Grant and Revoke, and those of the services
// Lock and Election. Changes of users, roles and members do not count. clientv3 repeats Grant and Revoke by itself. So
// Grant succeeds and leaves a second lease behind, and Revoke fails because the lease is gone.
//
// A second call before the write has no effect. The test fails if it ends without such a write.
func (c *Client) LoseNextResponse() { c.losing.Store(true) }

// loseResponse is the gRPC interceptor that carries out LoseNextResponse.
func (c *Client) loseResponse(ctx context.Context, method string, request, response any,
	conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	if err := invoke(ctx, method, request, response, conn, options...); err != nil {
		return err
	}
	// The response proves that the write was applied. Of concurrent writes, only one wins the swap.
	if hasWritten(method, response) && c.losing.Swap(false) {
		return status.Error(codes.Unavailable, "holdfasttest: the response was lost")
	}
	return nil
}

// writeMethods are the gRPC methods that count as writes whatever their response is.
var writeMethods = []string{
	"Put", "DeleteRange", "Compact", "LeaseGrant", "LeaseRevoke", "Lock", "Unlock", "Campaign", "Proclaim", "Resign",
}

func hasWritten(method string, response any) bool {
	if txn, ok := response.(*pb.TxnResponse); ok {
		return slices.ContainsFunc(txn.Responses, isWrite)
	}
	return slices.Contains(writeMethods, path.Base(method))
}

// isWrite reports whether an executed operation of a transaction is a write, or contains one.
func isWrite(op *pb.ResponseOp) bool {
	if nested := op.GetResponseTxn(); nested != nil {
		return slices.ContainsFunc(nested.Responses, isWrite)
	}
	return op.GetResponseRange() == nil
}
