package rpcerror

import (
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cluster/health"
)

// ErrTryAnother has clientv3 repeat the call at another member, even if it is a write.
var ErrTryAnother = status.Error(codes.Unavailable, health.RefusalText)

// IsDenial reports whether a request was refused because of who has sent it.
func IsDenial(err error) bool {
	code := status.Code(err)
	return code == codes.PermissionDenied || code == codes.Unauthenticated ||
		errors.Is(err, rpctypes.ErrGRPCUserEmpty) || errors.Is(err, rpctypes.ErrGRPCAuthOldRevision)
}
