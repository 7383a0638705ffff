package console

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// sharedWatch is a watch and its recent messages. All pages of a session that show the changes of
// one prefix share it, so that further pages cost almost nothing.
type sharedWatch struct {
	stop  context.CancelFunc
	pages int // guarded by the session's lock

	mu struct {
		sync.Mutex
		recent        []message
		dropped       int           // messages before the first that is kept
		startRevision int64         // the revision after which the first message of all begins; 0 until it is known
		more          chan struct{} // closed with the next message; nil after the last
	}
}

type message struct {
	revision int64 // the last that it covers
	text     []byte
}

// maxRecentMessages is how many messages a page may be behind the others.
const maxRecentMessages = 16

// joinWatch returns the shared watch for the changes of a prefix after a revision; 0 means from now on.
// seen is the number of its messages that the page skips. The caller must call leave at the end.
func (n *session) joinWatch(ctx context.Context, conn grpc.ClientConnInterface, prefix []byte, after int64) (watch *sharedWatch, seen int, leave func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	watch = n.mu.sharedWatches[string(prefix)]
	joins := false
	if watch != nil {
		seen, joins = watch.position(after)
	}
	if !joins {
		ctx, stop := context.WithCancel(context.WithoutCancel(ctx)) // it may outlive its first page
		watch, seen = &sharedWatch{stop: stop}, 0
		watch.mu.startRevision, watch.mu.more = after, make(chan struct{})
		n.mu.sharedWatches[string(prefix)] = watch
		go watch.run(ctx, conn, prefix, after)
	}
	watch.pages++
	return watch, seen, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if watch.pages--; watch.pages == 0 {
			watch.stop()
			if n.mu.sharedWatches[string(prefix)] == watch {
				delete(n.mu.sharedWatches, string(prefix))
			}
		}
	}
}

// position returns how many of the shared watch's messages a page must skip to get the changes after a revision; 0
// means from now on. ok is false if the watch has ended, or no message that it still has begins there.
func (f *sharedWatch) position(after int64) (seen int, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.more == nil {
		return 0, false
	}
	if after == 0 {
		return f.mu.dropped + len(f.mu.recent), true
	}
	if after == f.mu.startRevision && f.mu.dropped == 0 {
		return 0, true
	}
	for i, m := range f.mu.recent {
		if m.revision == after {
			seen, ok = f.mu.dropped+i+1, true
		}
	}
	return seen, ok
}

// since returns the messages after the first seen, and a channel that is closed when there are
// more. The channel is nil after the last message. ok is false if some were dropped.
func (f *sharedWatch) since(seen int) (news [][]byte, more <-chan struct{}, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if seen < f.mu.dropped {
		return nil, nil, false
	}
	for _, m := range f.mu.recent[seen-f.mu.dropped:] {
		news = append(news, m.text)
	}
	return news, f.mu.more, true
}

// initialMessage returns the message for a page that joins after some messages: it has the revision
// after which the page gets changes.
func (f *sharedWatch) initialMessage(seen int) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i := seen - f.mu.dropped - 1; i >= 0 && i < len(f.mu.recent) {
		return encode(eventBatch{Revision: strconv.FormatInt(f.mu.recent[i].revision, 10)})
	}
	return nil
}

func encode(h eventBatch) []byte {
	text, _ := json.Marshal(h) // texts, bytes and numbers always have an encoding
	return text
}

// publish gives a message to all pages. The shared watch ends with one that has an error.
func (f *sharedWatch) publish(h eventBatch, revision int64) {
	h.Revision = strconv.FormatInt(revision, 10)
	text := encode(h)
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.mu.recent) == maxRecentMessages {
		f.mu.recent = append([]message(nil), f.mu.recent[1:]...)
		f.mu.dropped++
	}
	f.mu.recent = append(f.mu.recent, message{revision, text})
	close(f.mu.more)
	f.mu.more = nil
	if h.Error == "" {
		f.mu.more = make(chan struct{})
	}
}

// run watches until the last page has left or the watch ends.
func (f *sharedWatch) run(ctx context.Context, conn grpc.ClientConnInterface, prefix []byte, after int64) {
	defer f.stop()
	last, err := f.watch(ctx, conn, prefix, after)
	f.publish(eventBatch{Error: status.Convert(err).Message()}, last)
}

// watch watches the keys with prefix after a revision, and publishes their changes to the pages until the watch ends.
// It returns the last revision reached, and the reason for the end.
func (f *sharedWatch) watch(ctx context.Context, conn grpc.ClientConnInterface, prefix []byte, after int64) (last int64, err error) {
	last = after
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return last, err
	}
	key, end := prefixRange(prefix)
	create := &pb.WatchCreateRequest{Key: key, RangeEnd: end, Fragment: true}
	if after > 0 {
		create.StartRevision = after + 1
	}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err != nil {
		return last, err
	}
	responses := make(chan *pb.WatchResponse)
	failed := make(chan error, 1)
	go func() {
		for {
			response, err := stream.Recv()
			if err != nil {
				failed <- err
				return
			}
			select {
			case responses <- response:
			case <-ctx.Done():
				return
			}
		}
	}()
	return f.batchEvents(ctx, responses, failed, last)
}

// batchEvents publishes the collected events every eventsInterval, until the watch ends. last is the revision reached.
func (f *sharedWatch) batchEvents(ctx context.Context, responses <-chan *pb.WatchResponse, failed <-chan error, last int64) (int64, error) {
	var next eventBatch
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return last, ctx.Err()
		case err := <-failed:
			return last, err
		case response := <-responses:
			if response.Canceled {
				return last, errors.New(cancelReason(response))
			}
			if response.Created && last == 0 {
				last = response.Header.Revision
			}
			for _, e := range response.Events {
				if len(next.Events) == maxEvents {
					next.LeftOut++
					continue
				}
				next.Events = append(next.Events, event{newValue(e.Kv, maxEventBytes, e.Kv.ModRevision), e.Type == mvccpb.DELETE})
			}
			if n := len(response.Events); n > 0 && !response.Fragment {
				last = response.Events[n-1].Kv.ModRevision
			}
			if due == nil {
				due = time.After(eventsInterval)
				if response.Created {
					due = time.After(0) // the page says that it watches
				}
			}
		case <-due:
			due = nil
			f.publish(next, last)
			next = eventBatch{}
		}
	}
}
