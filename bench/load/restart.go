package load

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/testkit/launch"
)

// StartTimeout is the time limit until a server answers, with a million keys after a kill.
const StartTimeout = 5 * time.Minute

// StartAgain starts a member that a load has filled, and returns the time until it answers. It must still have the
// first key.
func StartAgain(ctx context.Context, v *launch.Member) (time.Duration, error) {
	began := time.Now()
	if err := v.Start(); err != nil {
		return 0, err
	}
	// Member.Ready pauses too long between its attempts for a measurement.
	pauses := backoff.Config{BaseDelay: 2 * time.Millisecond, Multiplier: 1, MaxDelay: 2 * time.Millisecond}
	conn, err := v.Dial(grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: time.Minute}))
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	for ; ; time.Sleep(time.Millisecond) {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		r, err := pb.NewKVClient(conn).Range(attempt, &pb.RangeRequest{Key: KeyOf(0)})
		cancel()
		switch took := time.Since(began); {
		case err == nil && len(r.Kvs) == 0:
			return 0, fmt.Errorf("%s has lost the key %q", v, KeyOf(0))
		case err == nil:
			return took, nil
		case !v.Running() || ctx.Err() != nil || took > StartTimeout:
			return 0, fmt.Errorf("%s does not answer after its restart: %w\n%s", v, err, v.LogTail())
		}
	}
}
