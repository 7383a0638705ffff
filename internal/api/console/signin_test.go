package console

import (
	"net/http"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"google.golang.org/grpc/codes"

	"google.golang.org/grpc/status"
)

// Only a password that was checked is reported as wrong.
func TestSignInFailed(t *testing.T) {
	for err, want := range map[error]int{
		rpctypes.ErrGRPCAuthFailed:                               http.StatusUnauthorized,
		rpctypes.ErrGRPCRequestTooManyRequests:                   http.StatusTooManyRequests,
		status.Error(codes.Unknown, "context deadline exceeded"): http.StatusServiceUnavailable,
		rpctypes.ErrGRPCCorrupt:                                  http.StatusServiceUnavailable,
		rpctypes.ErrGRPCNotSupportedForLearner:                   http.StatusServiceUnavailable,
		rpctypes.ErrGRPCNoLeader:                                 http.StatusServiceUnavailable,
		rpctypes.ErrGRPCTimeout:                                  http.StatusServiceUnavailable,
	} {
		if got := signInFailed(err); got.status != want {
			t.Errorf("%v: status %d, want %d", err, got.status, want)
		}
	}
}
