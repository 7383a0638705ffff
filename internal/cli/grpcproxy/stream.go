package grpcproxy

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/wakeup"
)

const (
	// noWatcher is the watch id in responses that concern no watcher or all of them.
	noWatcher = -1
	// queueMessages and queueBytes limit the queue for a client that does not read.
	queueMessages, queueBytes = 10_000, 64 << 20
	// queueGrace is how long the queue may exceed queueBytes. One revision alone can be larger.
	queueGrace = 10 * time.Second
	// fragmentBytes is the approximate size limit of a message if the client accepts fragments.
	fragmentBytes = 1 << 20
)

// watchStream has the watchers of one client stream, and the queue of responses.
type watchStream struct {
	server *watchServer
	ctx    context.Context
	ready  chan struct{}

	mu       sync.Mutex
	closed   bool
	watchers map[int64]*watcher
	nextID   int64
	queue    []*pb.WatchResponse
	bytes    int
	hadRoom  time.Time // when a response last found the queue within queueBytes
	failure  error

	// A request for progress is answered when every watcher in awaited has reported a revision. The answer concerns all
	// watchers that the client has at that time, so watchers created after the request are added to awaited.
	progressRequested bool
	polling           bool // pollProgress is running
	awaited           map[*watcher]struct{}
	progressRevision  int64
	lastHeader        *pb.ResponseHeader
}

// send queues a response. If the queue is full, the stream fails, so that a slow client blocks no other. mu is held.
func (w *watchStream) send(r *pb.WatchResponse) {
	if w.closed || w.failure != nil {
		return
	}
	if w.bytes <= queueBytes {
		w.hadRoom = time.Now()
	}
	w.queue = append(w.queue, r)
	w.bytes += proto.Size(r)
	if len(w.queue) > queueMessages || time.Since(w.hadRoom) > queueGrace {
		w.queue, w.failure = nil, status.Error(codes.ResourceExhausted, "the client does not read its events; watch again from the last revision it has seen")
	}
	wakeup.Signal(w.ready)
}

// next removes the first response from the queue. It returns nil if there is none, with the stream's failure.
func (w *watchStream) next() (*pb.WatchResponse, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 {
		return nil, w.failure
	}
	r := w.queue[0]
	w.queue[0] = nil
	w.queue = w.queue[1:]
	w.bytes -= proto.Size(r)
	return r, nil
}

// add creates a watcher with the requested id, or with the next free one. It refuses an id that is in use.
func (w *watchStream) add(r *pb.WatchCreateRequest) (*watcher, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	id := r.WatchId
	if id == 0 {
		for w.watchers[w.nextID] != nil {
			w.nextID++
		}
		id = w.nextID
		w.nextID++
	}
	if w.watchers[id] != nil {
		w.send(&pb.WatchResponse{Header: headerAt(w.lastHeader, 0), WatchId: noWatcher, Created: true, Canceled: true,
			CancelReason: "mvcc: duplicate watch ID provided on the WatchStream"})
		return nil, false
	}
	to := &watcher{stream: w, id: id, progress: r.ProgressNotify, fragment: r.Fragment}
	w.watchers[id] = to
	if w.progressRequested {
		w.awaited[to] = struct{}{}
	}
	return to, true
}

// join records the watch that a watcher shares, and its first revision.
func (w *watchStream) join(to *watcher, shared *sharedWatch, from int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	to.shared, to.from = shared, from
	if w.closed {
		go shared.leave(to) // in a goroutine, because the caller holds the lock of the watch
	}
}

// cancel ends a watcher at the client's request.
func (w *watchStream) cancel(id int64) {
	w.mu.Lock()
	to := w.watchers[id]
	if to == nil {
		w.mu.Unlock()
		return
	}
	shared := to.shared
	w.mu.Unlock()
	if shared != nil {
		shared.leave(to)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.watchers[id] == to {
		w.remove(to)
		w.send(&pb.WatchResponse{Header: headerAt(w.lastHeader, 0), WatchId: id, Canceled: true})
	}
}

// remove deletes a watcher. mu is held.
func (w *watchStream) remove(to *watcher) {
	delete(w.watchers, to.id)
	delete(w.awaited, to)
	w.answerProgress()
}

// close drops the queue of a client's stream, and removes its watchers from the
// watches that they share. That happens outside mu, because a shared watch
// takes its own lock first.
func (w *watchStream) close() {
	w.mu.Lock()
	w.closed, w.queue = true, nil

	shared := map[*watcher]*sharedWatch{}
	for _, to := range w.watchers {
		if to.shared != nil {
			shared[to] = to.shared
		}
	}
	clear(w.watchers)
	w.mu.Unlock()
	for to, s := range shared {
		s.leave(to)
	}
}

// headerAt returns a copy of a header with another revision. A revision of 0 leaves the header's.
func headerAt(h *pb.ResponseHeader, revision int64) *pb.ResponseHeader {
	h = proto.CloneOf(h)
	if h != nil && revision > 0 {
		h.Revision = revision
	}
	return h
}

// created confirms a watcher to the client. If a request for progress waits for it, the cluster is asked again.
func (w *watchStream) created(to *watcher, h *pb.ResponseHeader, revision int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastHeader = headerAt(h, revision)
	w.send(&pb.WatchResponse{Header: headerAt(h, revision), WatchId: to.id, Created: true})
	if _, waiting := w.awaited[to]; waiting && !w.polling {
		w.polling = true
		go w.pollProgress()
	}
}

// canceled forwards the cluster's last response to a watcher. created says whether the client
// already knows that the watcher was created.
//
// The cluster denies such a watcher when the proxy resumes it with the client's token, which may have expired. Only the
// client can log in again, and some clients ignore a cancelled watcher. So the stream ends, as it does at a member.
func (w *watchStream) canceled(to *watcher, h *pb.ResponseHeader, r *clientv3.WatchResponse, created bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.watchers[to.id] != to {
		return
	}
	w.remove(to)
	m := &pb.WatchResponse{Header: headerAt(h, 0), WatchId: to.id, Canceled: true, CompactRevision: r.CompactRevision, CancelReason: r.CancelReason}
	if m.CancelReason == "" && r.Err() != nil {
		m.CancelReason = r.Err().Error()
	}
	switch {
	case !created:
		m.WatchId, m.Created = noWatcher, true
	case isDenial(m.CancelReason):
		w.failForAccess(to)
		return
	}
	w.send(m)
}

// failForAccess ends the stream after the cluster has denied one of its watchers. It first passes on the notifications
// with which the member has ended its stream, so that quiet watchers can resume beyond a compaction. mu is held.
func (w *watchStream) failForAccess(denied *watcher) {
	for _, to := range append(slices.Collect(maps.Values(w.watchers)), denied) {
		if to.unsentProgress != nil {
			w.send(&pb.WatchResponse{Header: to.unsentProgress, WatchId: to.id})
		}
	}
	w.failure = cmp.Or(w.failure, errResumeDenied)
	wakeup.Signal(w.ready)
}

// errResumeDenied makes a client open its stream again, and resume the watchers that are still permitted.
var errResumeDenied = status.Error(codes.Unavailable,
	"the cluster no longer accepts the token or the permissions of this watch stream; log in and watch again")

// isDenial reports whether the cluster has refused a watcher because of its user or token. It sends only a text.
func isDenial(reason string) bool {
	denials := []error{
		rpctypes.ErrPermissionDenied, rpctypes.ErrInvalidAuthToken, rpctypes.ErrAuthOldRevision, rpctypes.ErrUserEmpty,
	}
	return slices.ContainsFunc(denials, func(denial error) bool { return strings.Contains(reason, denial.Error()) })
}

// events sends events to a watcher. It uses several messages if they are large and the client accepts fragments.
func (w *watchStream) events(to *watcher, h *pb.ResponseHeader, events []*clientv3.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastHeader, to.unsentProgress = h, nil
	m := &pb.WatchResponse{Header: h, WatchId: to.id}
	size := 0
	for _, event := range events {
		n := proto.Size(event)
		if to.fragment && size > 0 && size+n > fragmentBytes {
			m.Fragment = true
			w.send(m)
			m, size = &pb.WatchResponse{Header: h, WatchId: to.id}, 0
		}
		m.Events = append(m.Events, event)
		size += n
	}
	w.send(m)
}

// requestProgress handles a client's progress request. It asks the cluster for
// the progress of each watcher; the answer follows when all have reported. A
// stream without watchers gets the cluster's current revision at once.
func (w *watchStream) requestProgress() {
	w.mu.Lock()
	idle := len(w.watchers) == 0
	if !idle {
		w.progressRequested, w.progressRevision = true, math.MaxInt64
		clear(w.awaited)
		for _, to := range w.watchers {
			w.awaited[to] = struct{}{}
		}
	}
	w.mu.Unlock()
	if !idle {
		_ = w.server.p.watcher.RequestProgress(w.ctx) // an answer is not guaranteed, and the client repeats its request
		return
	}
	s, err := pb.NewMaintenanceClient(w.server.p.client.ActiveConnection()).Status(w.ctx, &pb.StatusRequest{})
	if err != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.send(&pb.WatchResponse{Header: s.Header, WatchId: noWatcher})
}

// progressPollInterval is the interval at which the cluster is asked for progress again.
const progressPollInterval = 100 * time.Millisecond

// pollProgress asks the cluster for progress until it answers. The cluster may not have known a new
// watcher at the last request, and it does not answer while a watcher still needs past events.
func (w *watchStream) pollProgress() {
	for {
		w.mu.Lock()
		asked := w.progressRequested && len(w.awaited) > 0 && !w.closed && w.ctx.Err() == nil
		w.polling = asked
		w.mu.Unlock()
		if !asked {
			return
		}
		_ = w.server.p.watcher.RequestProgress(w.ctx)
		if !throttle.Sleep(w.ctx, progressPollInterval) {
			return
		}
	}
}

// progressed notes that a watcher has received all events up to a revision. That counts towards the client's
// pending progress request if it waits for this watcher. Otherwise it is sent on if the watcher wants
// progress notifications.
func (w *watchStream) progressed(to *watcher, h *pb.ResponseHeader, revision int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastHeader = h
	if _, waiting := w.awaited[to]; waiting && w.progressRequested {
		delete(w.awaited, to)
		w.progressRevision = min(w.progressRevision, revision)
		w.answerProgress()
		return
	}
	if to.progress {
		w.send(&pb.WatchResponse{Header: headerAt(h, revision), WatchId: to.id})
	} else {
		to.unsentProgress = headerAt(h, revision)
	}
}

// answerProgress answers the client's progress request once every watcher has
// reported a revision, with the lowest of them. mu is held.
func (w *watchStream) answerProgress() {
	if !w.progressRequested || len(w.awaited) > 0 {
		return
	}
	w.progressRequested = false
	if w.progressRevision == math.MaxInt64 {
		return // there is no watcher left
	}
	w.send(&pb.WatchResponse{Header: headerAt(w.lastHeader, w.progressRevision), WatchId: noWatcher})
}
