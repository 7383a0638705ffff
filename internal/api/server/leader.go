package server

import (
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
)

// A client may require a member that knows a leader. Without a leader, its calls are refused at once. Its streams end
// only when there has been no leader for some time, since opening them again costs more than repeating a call.

// wantsLeader reports whether the client requires a leader.
func wantsLeader(ctx context.Context) bool {
	v := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(v) > 0 && v[0] == rpctypes.MetadataHasLeader
}

// leaderMissing is the number of election timeouts without a leader after which a stream ends, as in etcd.
const leaderMissing = 3
