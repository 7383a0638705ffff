package grpcproxy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"holdfast/internal/cli/connect"
)

// sharedWatch is one watcher of the cluster, with the clients' watchers that receive its events.
type sharedWatch struct {
	server    *watchServer
	name      string // key in watchServer.shared; empty if no other watcher may share it
	ctx       context.Context
	cancel    context.CancelFunc
	requested chan struct{} // closed when the client library has accepted the request
	opened    chan struct{} // closed when the cluster has answered

	mu            sync.Mutex
	header        *pb.ResponseHeader
	startRevision int64 // first revision of the cluster's events
	delivered     int64 // all events up to this revision have been delivered
	watchers      map[*watcher]struct{}
	closed        bool // no watcher may join any more
}

// watcher is a watcher of a client.
type watcher struct {
	stream   *watchStream
	id       int64
	from     int64 // first revision whose events the watcher gets
	progress bool  // the client wants progress notifications
	fragment bool
	shared   *sharedWatch

	unsentProgress *pb.ResponseHeader // of a notification since its last events; the stream's lock guards it
}

// shareKey returns a name that is equal for watchers with the same keys, options and credentials. Only they may share a
// watch, so that no client sees events with another's permissions.
func shareKey(ctx context.Context, r *pb.WatchCreateRequest) string {
	sent, _ := metadata.FromOutgoingContext(ctx)
	headers := map[string][]string(sent) // the String method of an MD hides the token
	return fmt.Sprintf("%q %q %v %v %v %q", r.Key, r.RangeEnd, r.PrevKv, r.ProgressNotify, r.Filters, headers)
}

// prepare returns a watch with opener as its first watcher. It is not open yet, but other watchers may find it and wait
// for it. Its context has the caller's token, but does not end with the caller's.
func (s *watchServer) prepare(ctx context.Context, name string, r *pb.WatchCreateRequest, opener *watcher) *sharedWatch {
	sent, _ := metadata.FromOutgoingContext(ctx)
	up, cancel := context.WithCancel(metadata.NewOutgoingContext(s.ctx, sent))
	w := &sharedWatch{server: s, name: name, ctx: up, cancel: cancel, requested: make(chan struct{}), opened: make(chan struct{}), watchers: map[*watcher]struct{}{opener: {}}}
	opener.stream.join(opener, w, r.StartRevision)
	return w
}

// open sends the watch request. It returns when the member has answered, which may take for ever,
// so the caller must not hold a lock.
func (w *sharedWatch) open(r *pb.WatchCreateRequest) {
	responses := w.server.p.watcher.Watch(w.ctx, string(r.Key), withEnd(r.RangeEnd),
		clientv3.WithRev(r.StartRevision), clientv3.WithCreatedNotify(), clientv3.WithFragment(),
		connect.OptionIf(r.PrevKv, clientv3.WithPrevKV()),
		connect.OptionIf(r.ProgressNotify, clientv3.WithProgressNotify()),
		connect.OptionIf(slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT), clientv3.WithFilterPut()),
		connect.OptionIf(slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE), clientv3.WithFilterDelete()))
	close(w.requested)
	go w.run(responses, r.StartRevision)
}

// run passes the responses of one watch on the cluster to the clients' watchers
// that share it, until it ends. start is the revision that the watch was
// requested from, or 0 for the current one.
func (w *sharedWatch) run(responses clientv3.WatchChan, start int64) {
	defer w.cancel()
	for r := range responses {
		if readRefusal(&r) {
			continue
		}
		w.mu.Lock()
		first := w.header == nil
		if h := r.Header; h != nil {
			w.header = h
		}
		switch {
		case r.Canceled || r.Err() != nil:
			w.mu.Unlock()
			w.end(&r)
			return
		case r.Created && first:
			// If the watch starts in the past, all events from its start revision on are still to come.
			w.delivered = w.header.GetRevision()
			if start > 0 {
				w.delivered, w.startRevision = start-1, start
			}
			for opener := range w.watchers {
				opener.stream.created(opener, w.header, w.header.GetRevision())
			}
			close(w.opened)
		case r.IsProgressNotify():
			w.delivered = max(w.delivered, r.Header.GetRevision())
			for to := range w.watchers {
				to.stream.progressed(to, w.header, w.delivered)
			}
		case len(r.Events) > 0:
			w.broadcast(&r)
		}
		w.mu.Unlock()
	}
	w.end(&clientv3.WatchResponse{Canceled: true})
}

// broadcast delivers to each watcher the events from its first revision on. All events of a revision come in one
// response, so a watcher that has everything up to a revision has no event of the next one. mu is held.
func (w *sharedWatch) broadcast(r *clientv3.WatchResponse) {
	last := r.Events[len(r.Events)-1].Kv.ModRevision
	for to := range w.watchers {
		events := slices.DeleteFunc(slices.Clone(r.Events), func(e *clientv3.Event) bool { return e.Kv.ModRevision < to.from })
		if len(events) > 0 {
			to.stream.events(to, r.Header, events)
		}
	}
	if n := len(w.watchers); n > 1 {
		w.server.p.metrics.shared.Add(float64((n - 1) * len(r.Events)))
	}
	w.delivered = max(w.delivered, last)
}

// end closes the watch on the cluster for new watchers, and cancels all that
// share it with r, the cluster's last response.
func (w *sharedWatch) end(r *clientv3.WatchResponse) {
	w.server.unregister(w)
	w.mu.Lock()
	defer w.mu.Unlock()
	wasOpened := true
	select {
	case <-w.opened:
	default:
		wasOpened = false
		close(w.opened)
	}
	w.closed = true
	for to := range w.watchers {
		to.stream.canceled(to, w.header, r, wasOpened)
	}
	before := len(w.watchers)
	clear(w.watchers)
	w.updateMetric(before)
}

// joinResult is the result of an attempt to join a watch.
type joinResult int

const (
	joinOK      joinResult = iota
	joinTooLate            // events that the watcher needs have already been delivered
	joinClosed             // the watch has ended
)

// join lets a client's watcher share this open watch, unless the watch can no longer deliver all events that
// it needs. from is the watcher's start revision, or 0 to start after the current one. storeRevision is the
// cluster's revision at the time of the request.
func (w *sharedWatch) join(to *watcher, from, storeRevision int64) joinResult {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.closed:
		return joinClosed
	case from > 0 && from <= w.delivered, from == 0 && w.startRevision > storeRevision+1:
		return joinTooLate
	}
	revision := max(w.delivered, storeRevision)
	from = cmp.Or(from, revision+1)
	to.stream.join(to, w, from)
	before := len(w.watchers)
	w.watchers[to] = struct{}{}
	w.updateMetric(before)
	to.stream.created(to, w.header, revision)
	return joinOK
}

// leave removes a client's watcher. After the last one it cancels the watch on
// the cluster, once the client library has accepted the request for it, or
// after 10 seconds.
func (w *sharedWatch) leave(to *watcher) {
	w.mu.Lock()
	before := len(w.watchers)
	delete(w.watchers, to)
	w.updateMetric(before)
	last := len(w.watchers) == 0 && !w.closed
	w.closed = w.closed || last
	w.mu.Unlock()
	if last {
		w.server.unregister(w)
		go func() {
			select {
			case <-w.requested:
			case <-time.After(10 * time.Second):
			}
			w.cancel()
		}()
	}
}

// updateMetric updates the metric of shared watchers. before is the earlier number of watchers. mu is held.
func (w *sharedWatch) updateMetric(before int) {
	w.server.p.metrics.sharing.Add(float64(max(len(w.watchers)-1, 0) - max(before-1, 0)))
}
