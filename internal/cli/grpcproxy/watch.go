package grpcproxy

import (
	"context"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/connect"
)

// watchServer serves Watch. Client watchers with the same keys, options and credentials share one watch of the cluster.
type watchServer struct {
	pb.UnimplementedWatchServer
	p      *Proxy
	direct clientv3.KV // reads from the cluster, never from the cache of LeasingPrefix
	ctx    context.Context
	cancel context.CancelFunc

	mu     sync.Mutex
	shared map[string]*sharedWatch
}

func newWatchServer(p *Proxy, direct clientv3.KV) *watchServer {
	ctx, cancel := context.WithCancel(p.client.Ctx())
	return &watchServer{p: p, direct: direct, ctx: ctx, cancel: cancel, shared: map[string]*sharedWatch{}}
}

// unregister removes a watch, so that another one can have its name.
func (s *watchServer) unregister(w *sharedWatch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shared[w.name] == w {
		delete(s.shared, w.name)
	}
}

// findOrOpen returns the watch on the cluster that is registered under name. If
// there is none, or it is the one to skip, it opens a new one with the client's
// watcher to as its first member, and returns nil.
func (s *watchServer) findOrOpen(ctx context.Context, name string, r *pb.WatchCreateRequest, to *watcher, skip *sharedWatch) *sharedWatch {
	s.mu.Lock()
	if w := s.shared[name]; w != nil && w != skip {
		s.mu.Unlock()
		return w
	}
	w := s.prepare(ctx, name, r, to)
	s.shared[name] = w
	s.mu.Unlock()
	w.open(r)
	return nil
}

// Watch serves one stream of watchers.
func (s *watchServer) Watch(stream grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]) error {
	ctx, cancel := context.WithCancel(outgoing(stream.Context()))
	defer cancel()
	w := &watchStream{server: s, ctx: ctx, ready: make(chan struct{}, 1), watchers: map[int64]*watcher{}, awaited: map[*watcher]struct{}{}}
	received := make(chan error, 1)
	go func() { received <- w.receive(stream) }()
	defer w.close()
	for {
		for {
			r, err := w.next()
			if err != nil {
				return err
			}
			if r == nil {
				break
			}
			if err := stream.Send(r); err != nil {
				return err
			}
		}
		select {
		case <-w.ready:
		case err := <-received:
			if err != nil {
				return err
			}
			received = nil // the client sends no more requests, but still receives events
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		case <-s.ctx.Done():
			return status.Error(codes.Unavailable, "the proxy is stopping")
		}
	}
}

func (w *watchStream) receive(stream grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]) error {
	return connect.ReceiveAll(stream, nil, func(r *pb.WatchRequest) error {
		switch r := r.GetRequestUnion().(type) {
		case *pb.WatchRequest_CreateRequest:
			w.create(r.CreateRequest)
		case *pb.WatchRequest_CancelRequest:
			w.cancel(r.CancelRequest.GetWatchId())
		case *pb.WatchRequest_ProgressRequest:
			w.requestProgress()
		}
		return nil
	})
}

// create lets a new watcher join a shared watch, or opens one for it alone if it needs events that were already
// delivered. If the shared watch is not open yet, create waits for that, and so do the client's next requests.
func (w *watchStream) create(r *pb.WatchCreateRequest) {
	to, ok := w.add(r)
	if !ok {
		return
	}
	s, name := w.server, shareKey(w.ctx, r)
	var later *sharedWatch // a watch that starts later than this watcher
	for {
		shared := s.findOrOpen(w.ctx, name, r, to, later)
		if shared == nil {
			return
		}
		select {
		case <-shared.opened:
		case <-w.ctx.Done():
			return
		}
		// The watcher must not get writes from before its request. The client must not get a lower revision than it may
		// already know, even if the shared watch is behind. So read the current revision. The read covers all watched
		// keys, so the member also checks the caller's current permissions.
		key, end := prefixRange([]byte(s.p.o.Namespace), r.Key, r.RangeEnd)
		resp, err := s.direct.Get(w.ctx, string(key), withEnd(end), clientv3.WithCountOnly())
		if err != nil {
			break // a watch of its own will return the reason to the client
		}
		switch shared.join(to, r.StartRevision, resp.Header.GetRevision()) {
		case joinOK:
			return
		case joinClosed:
			s.unregister(shared)
			continue
		case joinTooLate:
			if r.StartRevision == 0 { // a watcher without a start revision shares the next watch
				later = shared
				continue
			}
		}
		break
	}
	s.prepare(w.ctx, "", r, to).open(r)
}
