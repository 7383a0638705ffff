package watch

import (
	"context"
	"sync"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// Piece is one event of a huge response, or several of at most joinedBytes together.
type Piece struct {
	Bytes int
	// Encode returns the events fields. It may read the store. The errors are mvcc.ErrCompacted, store.ErrReplaced and
	// failures of the store. The stream must then end, so that the client resumes its watches.
	Encode func() ([]byte, error)
}

// omission describes joined changes whose encoding was measured and dropped.
type omission struct {
	from, to           uint32 // their subs
	bytes, bytesPrevKV int
}

// source reads the omitted changes of a revision again while they are sent. Its view protects them from compactions until
// all clients have them, but at most for Options.ViewMaxAge. A slower client gets them if they still exist.
type source struct {
	rev     ident.Revision
	omitted map[uint32]omission // by the position among the revision's events
	release func()              // has close called, without waiting for it

	mu     sync.RWMutex
	view   *mvcc.View
	closed bool
}

// closeInTime closes the view when ctx ends, or when its store must be released.
func (s *source) closeInTime(ctx context.Context, mustRelease func(*mvcc.Store) bool) {
	defer s.close()
	for mustRelease == nil || !mustRelease(s.view.Store()) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

func (s *source) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	_ = s.view.Close() // it only reads
}

// addPieces adds the events of p to r, which is an empty response for w.
func (s *source) addPieces(r *Response, w *Watcher, p part) {
	for _, i := range p.match {
		e, o := &p.r.events()[i], s.omitted[i]
		if w.prevKV {
			o.bytes = o.bytesPrevKV
		}
		piece := Piece{o.bytes, func() ([]byte, error) { return s.encode(w, e.deleted, o) }}
		if kept := e.cached(w.prevKV).Load(); kept != nil {
			piece = Piece{len(*kept), func() ([]byte, error) { return *kept, nil }}
		}
		r.Pieces = append(r.Pieces, piece)
		r.Bytes += piece.Bytes
		r.Count += 1 + int(e.joined)
	}
}

// encode reads the changes of o, which are all deletes or all puts. Changes that w does not want may lie between them.
func (s *source) encode(w *Watcher, deletes bool, o omission) (wire []byte, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	view := s.view
	if s.closed {
		if view, err = view.Store().View(); err != nil {
			return nil, err
		}
		defer view.Close()
		if view.Compacted() >= s.rev && view.Compacted() > s.view.Compacted() {
			return nil, mvcc.ErrCompacted
		}
	}
	want := func(_ ident.Revision, deleted bool, key []byte) mvcc.Wanted {
		switch {
		case deleted != deletes || !w.interval.Contains(key):
			return mvcc.NotWanted
		case w.prevKV:
			return mvcc.WantPrevKV
		}
		return mvcc.WantRow
	}
	wire = make([]byte, 0, o.bytes)
	err = view.EachEvent(context.Background(), s.rev, o.from, o.to, want, func(change *mvcc.Event) {
		var e event
		e.set(change)
		wire = e.appendWire(wire, w.prevKV)
	})
	return wire, err
}
