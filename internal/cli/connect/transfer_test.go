package connect

import (
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// TestHintAfterAPartOfTheAnswer: more time is advised only if the time has run out, and --limit only if the command has it.
func TestHintAfterAPartOfTheAnswer(t *testing.T) {
	c := &Connector{transfer: &transferProgress{expected: 1 << 20, received: 1 << 19}}
	for err, want := range map[error]string{
		rpctypes.ErrGRPCStopped: "or try others with --endpoints.",
		status.Error(codes.Unavailable, "error reading from server: EOF"): "or try others with --endpoints.",
		status.Error(codes.DeadlineExceeded, "context deadline exceeded"): "Use --command-timeout=10s.",
	} {
		if hint := c.Hint(err, []string{"a:2379"}, time.Second); !strings.HasSuffix(hint, want) {
			t.Errorf("%v: the hint is %q, want one that ends with %q", err, hint, want)
		}
	}
}
