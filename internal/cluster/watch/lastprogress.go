package watch

import "holdfast/internal/lib/ident"

// LastProgress returns the progress notifications to send before the caller ends the stream without sending any more
// events. unsent are the responses of the last Take that it withholds. The caller must have sent the others completely.
// It belongs to the goroutine that calls Take.
//
// A client resumes after the last response of each watcher, which for a quiet one may be compacted. So a watcher gets a
// notification if it has asked for them, or if it could not resume otherwise. The notification names the last revision
// before the watcher's first event that the client has not got (watch.W4).
func (s *Stream) LastProgress(unsent []Response) (progress []Response) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return nil // Close has dropped queued events, and may not have removed their watchers yet
	}
	waiting := s.quietBeforeWaiting(unsent)
	for id, w := range s.mu.watchers {
		quiet, waits := waiting[id]
		if !waits && w.state == live {
			quiet = revisionSpan{w.resume, h.mu.rev + 1} // watch.W3
		} else if !waits {
			quiet = revisionSpan{w.resume, w.next}
		}
		if quiet.first < quiet.end && (w.progress || quiet.first < h.mu.kv.Compacted()) {
			progress = append(progress, Response{WatchID: id, Revision: quiet.end - 1})
		}
	}
	return progress
}

// quietBeforeWaiting returns, for each watcher with events in unsent or in the queue, the revisions between the one at
// which its client would resume and the first of those events. They are none if the client does not know the watcher
// yet. The caller holds the stream's lock.
func (s *Stream) quietBeforeWaiting(unsent []Response) map[int64]revisionSpan {
	waiting := map[int64]revisionSpan{}
	note := func(id int64, quiet revisionSpan) {
		if _, earlier := waiting[id]; !earlier {
			waiting[id] = quiet
		}
	}
	for i := range unsent {
		if r := &unsent[i]; r.Created {
			waiting[r.WatchID] = revisionSpan{}
		} else if r.Count > 0 {
			note(r.WatchID, r.quiet)
		}
	}
	for i := range s.mu.items.all {
		var first ident.Revision
		switch what := i.payload.(type) {
		case *creation:
			waiting[i.w.id] = revisionSpan{}
		case *revision:
			first = what.number
		case *bundle:
			first = what.parts[0].r.number
		}
		if first != 0 && i.epoch == i.w.epoch { // other items are dropped, and the watcher's next is before them
			note(i.w.id, revisionSpan{i.w.resume, first})
		}
	}
	return waiting
}
