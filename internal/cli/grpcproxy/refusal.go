package grpcproxy

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// clientv3 forgets a watcher as soon as the cluster refuses it. If the last other watcher of the stream ends at that
// moment, the stream's goroutine waits for the forgotten one for ever. So do all later watches with the same token, and
// so does Close. The library is safe for a watcher that is created and then compacted. So the proxy presents each
// refusal in that form, and reads it back with readRefusal.

// refusedMark is the CompactRevision of a refused watcher. No member sends it.
const refusedMark = -1

// newWatcher returns a Watcher whose responses must pass through readRefusal.
func newWatcher(client *clientv3.Client) clientv3.Watcher {
	return clientv3.NewWatchFromWatchClient(refusingClient{pb.NewWatchClient(client.ActiveConnection())}, client)
}

type refusingClient struct{ pb.WatchClient }

// Watch opens a stream that splits refusals.
func (c refusingClient) Watch(ctx context.Context, options ...grpc.CallOption) (pb.Watch_WatchClient, error) {
	stream, err := c.WatchClient.Watch(ctx, options...)
	if err != nil {
		return nil, err
	}
	return &refusingStream{Watch_WatchClient: stream, lastID: noWatcher}, nil
}

type refusingStream struct {
	pb.Watch_WatchClient
	lastID int64             // refused watchers get negative ids, which a member does not assign
	second *pb.WatchResponse // the second part of a refusal, until Recv returns it
}

// Recv returns a refusal as two responses, and all others unchanged.
func (s *refusingStream) Recv() (*pb.WatchResponse, error) {
	if second := s.second; second != nil {
		s.second = nil
		return second, nil
	}
	r, err := s.Watch_WatchClient.Recv()
	if err != nil || !r.Created || !r.Canceled || r.CancelReason == "" {
		return r, err
	}
	s.lastID--
	s.second = &pb.WatchResponse{Header: r.Header, WatchId: s.lastID, Canceled: true, CancelReason: r.CancelReason,
		CompactRevision: refusedMark}
	return &pb.WatchResponse{Header: r.Header, WatchId: s.lastID, Created: true, CancelReason: r.CancelReason}, nil
}

// readRefusal turns the second part of a refusal into a plain cancellation. It reports whether r is the first part,
// which the caller must skip.
func readRefusal(r *clientv3.WatchResponse) (skip bool) {
	if r.CompactRevision == refusedMark {
		r.CompactRevision = 0
	}
	return r.Created && r.CancelReason != ""
}
