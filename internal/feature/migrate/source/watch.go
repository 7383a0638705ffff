package source

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/lib/ident"
)

// Revision is one revision of the source: all its changes, in the order in which they were made.
type Revision struct {
	Number ident.Revision
	Events []*mvccpb.Event
}

// CompactedError means that the source has compacted beyond the next revision.
type CompactedError struct {
	Next, At ident.Revision
}

func (e *CompactedError) Error() string {
	return fmt.Sprintf("the source has compacted its history up to revision %d, and revision %d was not received yet", e.At, e.Next)
}

// ErrGap means that the source has left out a revision.
var ErrGap = errors.New("the source has left out a revision")

// Watch is a watch of all keys of the source.
type Watch struct {
	// After is the last revision that came before this watch.
	After ident.Revision
	// Verified says that all keys were equal to the source's after this watch was opened. Each watch needs that
	// anew, because the source may have been restored from a backup in between.
	Verified atomic.Bool

	remote    *Remote
	stream    pb.Watch_WatchClient
	whole     assembler
	onMessage func() // is called for each message; may be nil
}

// Watch opens a watch from a revision on. It ends with ctx.
func (r *Remote) Watch(ctx context.Context, from ident.Revision) (*Watch, error) {
	stream, first, err := r.createWatch(ctx, &pb.WatchCreateRequest{Key: AllKeys, RangeEnd: AllKeys, StartRevision: int64(from), Fragment: true})
	if err != nil {
		return nil, fmt.Errorf("open a watch: %w", err)
	}
	if first.Canceled {
		return nil, fmt.Errorf("open a watch: the source refuses it: %s", first.CancelReason)
	}
	return &Watch{After: from - 1, remote: r, stream: stream, whole: assembler{next: from}}, nil
}

// createWatch opens a stream with one watch, and returns it with the first response.
func (r *Remote) createWatch(ctx context.Context, create *pb.WatchCreateRequest) (pb.Watch_WatchClient, *pb.WatchResponse, error) {
	stream, err := pb.NewWatchClient(r.Conn).Watch(ctx)
	if err != nil {
		return nil, nil, err
	}
	// Recv says why a request could not be sent.
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	first, err := stream.Recv()
	return stream, first, err
}

// Next waits for changes, and returns one or more whole revisions.
func (w *Watch) Next() ([]Revision, error) {
	for {
		r, err := w.stream.Recv()
		if err != nil {
			return nil, fmt.Errorf("watch the source: %w", err)
		}
		if w.onMessage != nil {
			w.onMessage()
		}
		if whole, err := w.whole.add(r); err != nil || len(whole) > 0 {
			return whole, err
		}
	}
}

// maxRevisionBytes is the size up to which the parts of a revision are put together.
const maxRevisionBytes = maxMessageBytes

// assembler makes whole revisions of the messages of a watch.
type assembler struct {
	next    ident.Revision
	pending []*mvccpb.Event // of messages that are continued
	bytes   int
}

// add takes the next watch response, and returns the revisions that it completes; fragments are held until their last one. It
// fails if the watch was canceled, or if a revision is missing.
func (a *assembler) add(r *pb.WatchResponse) ([]Revision, error) {
	if r.Canceled {
		if r.CompactRevision > 0 {
			return nil, &CompactedError{Next: a.next, At: ident.Revision(r.CompactRevision)}
		}
		return nil, fmt.Errorf("the source has ended the watch: %s", r.CancelReason)
	}
	a.pending = append(a.pending, r.Events...)
	if r.Fragment {
		for _, e := range r.Events {
			a.bytes += len(e.Kv.Key) + len(e.Kv.Value)
		}
		if a.bytes > maxRevisionBytes {
			return nil, Broken("revision %d of the source has more than %d bytes, which only a copy can carry", a.next, maxRevisionBytes)
		}
		return nil, nil
	}
	events := a.pending
	a.pending, a.bytes = nil, 0
	var whole []Revision
	for len(events) > 0 {
		n := 1
		for n < len(events) && events[n].Kv.ModRevision == events[0].Kv.ModRevision {
			n++
		}
		rev := Revision{ident.Revision(events[0].Kv.ModRevision), events[:n:n]}
		if rev.Number < a.next { // some versions of etcd begin a watch too early
			events = events[n:]
			continue
		}
		if rev.Number != a.next {
			return nil, fmt.Errorf("%w: %d came where %d was due", ErrGap, rev.Number, a.next)
		}
		whole, events = append(whole, rev), events[n:]
		a.next++
	}
	return whole, nil
}
