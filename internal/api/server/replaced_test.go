package server

import (
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/storage/store"
)

// A request that reads a store which a snapshot has replaced is told to try again.
func TestReplacedStore(t *testing.T) {
	if got := status.Code(rpcerror.Status(fmt.Errorf("open a view: %w", store.ErrReplaced))); got != codes.Unavailable {
		t.Errorf("code %v", got)
	}
}
