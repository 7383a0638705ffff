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

// leaderWatch detects the loss of the leader, for streams whose clients require one.
type leaderWatch struct{ missing int }

// leaderMissing is the number of election timeouts without a leader after which a stream ends, as in etcd.
const leaderMissing = 3

// lost reports whether the leader has been missing for leaderMissing calls. It is called once in each election
// timeout.
func (l *leaderWatch) lost(s *Server) bool {
	if s.node.Status().Leader != 0 {
		l.missing = 0
		return false
	}
	l.missing++
	return l.missing >= leaderMissing
}
