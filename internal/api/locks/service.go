// Package locks serves etcd's services Lock and Election. Both are built on keys, leases and watches, as the recipes of
// clientv3 are. Package server registers them, and has most of their tests.
package locks

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/watch"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/listener"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// The descriptors of the two services are not in etcd's API module. Their few messages are
// encoded and decoded by hand.
var (
	LockDesc = grpc.ServiceDesc{
		ServiceName: "v3lockpb.Lock",
		Methods:     []grpc.MethodDesc{{MethodName: "Lock"}, {MethodName: "Unlock"}},
		Metadata:    "v3lock.proto",
	}
	ElectionDesc = grpc.ServiceDesc{
		ServiceName: "v3electionpb.Election",
		Methods: []grpc.MethodDesc{{MethodName: "Campaign"}, {MethodName: "Proclaim"}, {MethodName: "Leader"},
			{MethodName: "Resign"}},
		Streams:  []grpc.StreamDesc{{StreamName: "Observe", ServerStreams: true}},
		Metadata: "v3election.proto",
	}
)

// Node is the member as the services see it.
type Node interface {
	KV() *mvcc.Store
	Watch() *watch.Hub
	CorruptNotify() <-chan struct{}
	Refusal() error
}

// Service serves Lock and Election for one member. Its methods take encoded requests, and their errors are gRPC
// statuses. They may be called from any goroutine.
type Service struct {
	Node Node
	// Call calls a method of the KV or the Lease service for the caller of ctx.
	Call func(ctx context.Context, method string, request, response proto.Message) error
	// TxnAsMember executes a transaction without checking any permission. Only abandon may use it.
	TxnAsMember func(ctx context.Context, t *pb.TxnRequest) error

	TurnsAway func() bool     // reports whether the member is unhealthy and turns clients away
	Stopping  <-chan struct{} // closed when calls that wait have to end

	attempts attemptLocks
}

// Response is the revision for the header of a response, and its other fields in encoded form.
type Response struct {
	Revision int64
	Body     []byte
}

// internalClient is a client of the member's own API.
// Its requests are authorised for the caller of ctx, like all others.
type internalClient struct {
	s   *Service
	ctx context.Context
}

// uncancelled returns a client whose requests go on when the caller gives up.
func (o internalClient) uncancelled() internalClient {
	return internalClient{o.s, context.WithoutCancel(o.ctx)}
}

func (o internalClient) txn(t *pb.TxnRequest) (*pb.TxnResponse, error) {
	reply := new(pb.TxnResponse)
	return reply, o.s.Call(o.ctx, pb.KV_Txn_FullMethodName, t, reply)
}

func (o internalClient) get(r *pb.RangeRequest, reply *pb.RangeResponse) error {
	return o.s.Call(o.ctx, pb.KV_Range_FullMethodName, r, reply)
}

// ensureLease returns the caller's lease, or grants one if the caller has none.
func (o internalClient) ensureLease(lease int64) (int64, error) {
	if lease != 0 {
		return lease, nil
	}
	var granted pb.LeaseGrantResponse
	err := o.s.Call(o.ctx, pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{TTL: sessionTTL}, &granted)
	return granted.ID, err
}

// clientError returns the error that clients of these services get. As in etcd, where these
// services are clients of the server, only the text of the error remains.
func (o internalClient) clientError(err error) error {
	if err == nil {
		return nil
	}
	if gone := o.ctx.Err(); gone != nil {
		return status.FromContextError(gone).Err()
	}
	if mistake, ok := errors.AsType[rpcerror.Mistake](err); ok { // alerts would take Unknown for a failure
		mistake.Code = codes.Unknown
		return mistake
	}
	return plainError(status.Convert(rpcerror.Status(err)).Message())
}

func plainError(text string) error { return status.Error(codes.Unknown, text) }

// keyWatcher receives the events of some keys.
type keyWatcher struct {
	internalClient
	stream *watch.Stream
	taken  []watch.Response
}

// watchKeys watches keys from a revision on. The caller must close the watcher.
func (o internalClient) watchKeys(from int64, onlyDeletes bool, keys ...[]byte) (*keyWatcher, error) {
	intervals := make([]command.Interval, len(keys))
	for i, key := range keys {
		intervals[i] = command.NewInterval(key, nil)
	}
	return o.watchIntervals(from, onlyDeletes, intervals...)
}

// watchIntervals watches key ranges from a revision on, within this process. The caller must close the watcher.
func (o internalClient) watchIntervals(from int64, onlyDeletes bool, intervals ...command.Interval) (*keyWatcher, error) {
	stream, err := o.s.Node.Watch().NewStream(listener.RemoteAddress(o.ctx))
	if err != nil {
		return nil, err
	}
	for _, i := range intervals {
		stream.Watch(watch.Request{Interval: i, Start: ident.Revision(from), NoPut: onlyDeletes})
	}
	return &keyWatcher{internalClient: o, stream: stream}, nil
}

func (f *keyWatcher) close() { f.stream.Close() }

// next waits for events and returns them in order. It returns none if the start of the watch was
// compacted: the caller then has to read the keys again. The error is that of the context,
// node.ErrStopped, or the reason why a watch cannot be created.
func (f *keyWatcher) next() ([]*mvccpb.Event, error) {
	for {
		f.taken = f.stream.Take(f.taken[:0])
		var events []*mvccpb.Event
		for i := range f.taken {
			switch r := &f.taken[i]; {
			case r.Canceled && r.CompactRevision != 0:
				return nil, nil
			case r.Canceled:
				return nil, plainError(r.Reason)
			case len(r.Events) > 0:
				var response pb.WatchResponse
				if err := proto.Unmarshal(slices.Concat(r.Events...), &response); err != nil {
					return nil, err
				}
				events = append(events, response.Events...)
			}
		}
		if len(events) > 0 {
			return events, nil
		}
		select {
		case <-f.stream.Ready():
		case <-f.s.Stopping:
			return nil, node.ErrStopped
		case <-f.s.Node.CorruptNotify():
			return nil, f.s.Node.Refusal()
		case <-f.ctx.Done():
			return nil, f.ctx.Err()
		}
	}
}
