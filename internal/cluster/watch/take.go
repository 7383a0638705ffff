package watch

import (
	"cmp"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/wakeup"
)

// The ring holds the latest revisions in memory, and queue items refer to them. If it drops one before the client takes
// it, the watcher becomes lagging: the catch-up loop reads its events from the store.

const (
	// takeBytes is how many bytes of events one Take returns, apart from a single larger response.
	// This is what a client that does not read can hold in memory beside its queue.
	takeBytes = 128 << 10
	// mergeItems is the queue length from which on Take merges several revisions of a watcher into
	// one response. A client that keeps up gets one response for each revision.
	mergeItems = 64
	// mergeBytes is the size at which a merged response takes no further queue items.
	mergeBytes = 64 << 10
	// fullBytes is the size at which a response takes no further revision in any case. A revision of this
	// size begins a new response. So a response that is too large for a client has only one revision:
	// most gRPC clients accept 4 MiB, and some JSON clients only what the gateway writes at once.
	fullBytes = 512 << 10
)

// Take appends the waiting responses to dst, in order and up to takeBytes, and returns the result. It adds nothing if
// nothing waits. The caller must have sent the responses of the previous Take. Only one goroutine may call it. Take
// reuses the elements between the length and the capacity of dst, with their slices of events.
func (s *Stream) Take(dst []Response) []Response {
	var fellBehind []*Watcher
	s.mu.Lock()
	s.confirmSent()
	s.mu.takeID++
	t := takeState{s: s, dst: dst, merge: s.mu.items.len() >= mergeItems}
	for s.mu.items.len() > 0 && t.bytes < takeBytes {
		i := s.mu.items.pop()
		switch what := i.payload.(type) {
		case *Response:
			t.control(what)
		case *creation:
			t.control(&Response{WatchID: i.w.id, Revision: what.revision, Created: true})
		default:
			if w := t.events(i); w != nil {
				fellBehind = append(fellBehind, w)
			}
		}
	}
	if len(t.dst) == len(dst) {
		// The ring had dropped everything that was taken. The caller has nothing to send, and so
		// will not call Take again to confirm it.
		s.confirmSent()
	}
	wake := s.mu.waitsForRoom && s.canTakeBatch()
	if wake {
		s.mu.waitsForRoom = false
	}
	empty := s.mu.items.len() == 0
	s.mu.Unlock()
	s.hub.counts.sent.Add(t.sent)
	s.hub.counts.pending.Add(-t.taken)
	s.hub.markLagging(fellBehind)
	if empty {
		s.hub.shrinkRing()
	}
	if wake {
		wakeup.Signal(s.hub.catchUpWake)
	}
	return t.dst
}

// confirmSent records that the client was sent what the last Take returned, and releases the history read for it.
func (s *Stream) confirmSent() {
	s.mu.sending = false
	for _, c := range s.mu.unsent {
		c.release()
	}
	clear(s.mu.unsent)
	s.mu.unsent = s.mu.unsent[:0]
}

// takeState is the state of one call of Take.
type takeState struct {
	s     *Stream
	dst   []Response
	lists [][]event
	bytes int
	sent  int64 // events returned to the caller
	taken int64 // events removed from the queue
	merge bool
}

// next appends an empty response to the list and returns it.
func (t *takeState) next() *Response {
	n := len(t.dst)
	if n == cap(t.dst) {
		t.dst = append(t.dst, Response{})
		return &t.dst[n]
	}
	t.dst = t.dst[:n+1]
	r := &t.dst[n]
	*r = Response{Events: r.Events[:0]}
	return r
}

// eventsKept is the largest capacity of Events that ClearResponses keeps for reuse.
const eventsKept = 8

// ClearResponses clears all references in responses, so that the caller can pass the slice to Take again.
func ClearResponses(responses []Response) {
	for i := range responses {
		events := responses[i].Events
		if cap(events) > eventsKept {
			events = nil
		}
		clear(events)
		responses[i] = Response{Events: events[:0]}
	}
}

// control adds a response without events to the list: created, canceled or progress. It leaves out a progress
// notification if events were dropped since it was queued, because the client has not got everything up to
// its revision.
func (t *takeState) control(c *Response) {
	s := t.s
	s.mu.controls--
	if c.isProgress() && c.drops != s.mu.drops {
		return // the events in front of it come later, from the history (watch.W4)
	}
	r := t.next()
	events := r.Events
	*r = *c
	r.Events = events
	t.bytes += controlBytes
	switch {
	case c.WatchID == AllWatchers:
		s.mu.takeID++ // no later event may be merged into a response in front of this progress
	case c.isProgress():
		if w := s.mu.watchers[c.WatchID]; w != nil {
			w.takeID = 0 // nor may one of this watcher
		}
	}
}

// controlBytes is the size that a response without events counts, so that takeBytes also limits their number.
const controlBytes = 64

func (r *Response) isProgress() bool { return !r.Created && !r.Canceled && len(r.Events) == 0 }

// events turns a queue item, which is a whole revision or a bundle of selected events, into responses for its watcher.
// If the in-memory ring has freed some of the events meanwhile, the watcher becomes lagging, to read them from the
// store, and is returned. Otherwise the result is nil.
func (t *takeState) events(i item) *Watcher {
	s, w := t.s, i.w
	t.taken += int64(i.events)
	i.hold(-1)
	wholeRevision, _ := i.payload.(*revision)
	batch, _ := i.payload.(*bundle)
	if batch != nil {
		s.mu.batches--
		s.mu.sending = true
		s.mu.unsent = append(s.mu.unsent, batch.read)
	}
	if i.epoch != w.epoch || w.state == gone { // cancelled or set back since the item was queued
		return nil
	}
	if wholeRevision != nil {
		events := wholeRevision.events()
		if events == nil {
			return t.markLagging(w, wholeRevision.number)
		}
		t.add(w, t.response(w, wholeRevision), part{r: wholeRevision}, events)
		return nil
	}
	if batch.read != nil && batch.read.source != nil && s.TakesPieces {
		w.takeID = 0 // it is not merged into an earlier response
		r := t.response(w, batch.parts[0].r)
		r.Revision, w.resume = batch.through, batch.read.source.rev+1
		batch.read.source.addPieces(r, w, batch.parts[0])
		t.bytes, t.sent = takeBytes, t.sent+int64(r.Count)
		return nil
	}
	lists := t.lists[:0]
	for _, p := range batch.parts {
		events := p.r.events()
		if events == nil {
			return t.markLagging(w, batch.parts[0].r.number)
		}
		lists = append(lists, events)
	}
	var r *Response
	for n, p := range batch.parts {
		if r == nil || r.Bytes >= fullBytes || p.r.bytes >= fullBytes {
			r = t.response(w, p.r)
		}
		t.add(w, r, p, lists[n])
	}
	// Only the bundle's last response may claim the revisions that had no events for w (watch.W8).
	r.Revision = batch.through
	clear(lists)
	t.lists = lists
	return nil
}

// markLagging makes w lagging, because the ring has dropped events queued for it. from is the
// revision at which the watcher must continue.
func (t *takeState) markLagging(w *Watcher, from ident.Revision) *Watcher {
	w.epoch++
	t.s.mu.drops++
	w.next = from
	t.s.setState(w, lagging)
	return w
}

// response returns the response for the events of w in next: when merging, its last one of this Take if both are
// small, and otherwise a new one.
func (t *takeState) response(w *Watcher, next *revision) *Response {
	merges := t.merge && w.takeID == t.s.mu.takeID && next.bytes < fullBytes
	if !merges || t.dst[w.responseIndex].Bytes >= mergeBytes {
		w.responseIndex, w.takeID = uint32(len(t.dst)), t.s.mu.takeID
		t.next().quiet = revisionSpan{w.resume, next.number}
	}
	w.idle = false
	r := &t.dst[w.responseIndex]
	r.WatchID, r.Fragment = w.id, w.fragment
	return r
}

// joinAdjacent returns a and b as one slice, if b directly follows a in the same block of memory.
func joinAdjacent(a, b []byte) (both []byte, ok bool) {
	end := len(a) + len(b)
	if cap(a) < end || len(b) == 0 || &a[:end][len(a)] != &b[0] {
		return nil, false
	}
	return a[:end], true
}

// add appends the events of p to r, which is a response for w. events are those of the whole revision.
func (t *takeState) add(w *Watcher, r *Response, p part, events []event) {
	r.Revision = p.r.number
	w.resume = p.r.number + 1
	for i := range cmp.Or(len(p.match), len(events)) {
		if p.match != nil {
			i = int(p.match[i])
		}
		var bytes int
		r.Events, bytes = events[i].appendTo(r.Events, w.prevKV, r.Fragment)
		r.Bytes += bytes
		t.bytes += bytes
		r.Count += 1 + int(events[i].joined)
		t.sent += 1 + int64(events[i].joined)
	}
}
