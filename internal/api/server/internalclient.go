package server

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/watch"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// internalClient is a client of this server's handlers, for the services that are built on keys:
// Lock and Election. Its requests are authorised for the caller of ctx, like all others.
type internalClient struct {
	s   *Server
	ctx context.Context
}

// uncancelled returns a client whose requests go on when the caller gives up.
func (o internalClient) uncancelled() internalClient {
	return internalClient{o.s, context.WithoutCancel(o.ctx)}
}

// call encodes a request, passes it to a handler, and decodes the answer.
func (o internalClient) call(h rawHandler, request, response proto.Message) error {
	b, err := proto.Marshal(request)
	if err != nil {
		return err
	}
	a, err := h(o.ctx, b)
	if err == nil && a.lazy != nil {
		a, err = o.s.materialize(o.ctx, a)
	}
	if err != nil {
		return err
	}
	if a.release != nil {
		defer a.release()
	}
	return proto.Unmarshal(append(a.head[:len(a.head):len(a.head)], a.body...), response)
}

func (o internalClient) txn(t *pb.TxnRequest) (*pb.TxnResponse, error) {
	var reply pb.TxnResponse
	if err := o.call(o.s.txn, t, &reply); err != nil {
		return nil, err
	}
	return &reply, nil
}

// ensureLease returns the caller's lease, or grants one if the caller has none.
func (o internalClient) ensureLease(lease int64) (int64, error) {
	if lease != 0 {
		return lease, nil
	}
	var granted pb.LeaseGrantResponse
	err := o.call(o.s.leaseGrant, &pb.LeaseGrantRequest{TTL: sessionTTL}, &granted)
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
	stream, err := o.s.node.Watch().NewStream(remoteAddress(o.ctx))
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
				var wire []byte
				for _, e := range r.Events {
					wire = append(wire, e...)
				}
				var response pb.WatchResponse
				if err := proto.Unmarshal(wire, &response); err != nil {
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
		case <-f.s.stopping:
			return nil, node.ErrStopped
		case <-f.s.node.CorruptNotify():
			return nil, node.ErrCorrupt
		case <-f.ctx.Done():
			return nil, f.ctx.Err()
		}
	}
}

// first waits for the first event of a kind and returns its key and value. It returns nil if the start of the watch was
// compacted, so that the caller has to read the keys again.
func (f *keyWatcher) first(kind mvccpb.Event_EventType) (*mvccpb.KeyValue, error) {
	for {
		events, err := f.next()
		if err != nil || events == nil {
			return nil, err
		}
		for _, e := range events {
			if e.Type == kind {
				return e.Kv, nil
			}
		}
	}
}
