package members

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
)

// overviewTimeout is the least time for an overview, for which a member waits three seconds if another one is silent.
const overviewTimeout = 5 * time.Second

// readSettings returns the overview, which has the settings that a new member needs too. It is nil for an etcd.
func readSettings(
	ctx context.Context, client *clientv3.Client, timeout time.Duration,
) (*holdfastpb.OverviewResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, max(timeout, overviewTimeout))
	defer cancel()
	o, err := holdfastpb.NewOverviewClient(client.ActiveConnection()).Get(ctx, &holdfastpb.OverviewRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil, nil
	}
	return o, err
}
