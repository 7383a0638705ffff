package watch

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/share"
	"holdfast/internal/lib/wakeup"
)

// The errors of NewStream, and the reasons for which Watch refuses a watcher.
var (
	ErrTooManyStreams   = errors.New("too many watch streams are open on this member; close some, or put several watches on one stream")
	ErrTooManyOfClient  = errors.New("too many watch streams are open on this connection; close some, or put several watches on one stream")
	errEmptyRange       = errors.New("mvcc: watcher range is empty")
	errDuplicateID      = errors.New("mvcc: duplicate watch ID provided on the WatchStream")
	errTooManyOfStream  = errors.New("too many watches on this stream; cancel some")
	errTooManyWatchers  = errors.New("too many watches on this member; cancel some, or watch a prefix instead of many keys")
	errTooManyKeysBytes = errors.New("the keys of all watches on this member take too much memory; cancel some, or watch shorter keys")
)

// NewStream opens a stream. client names the connection that the stream belongs to, and is used to limit the streams of
// one connection. It returns ErrTooManyStreams or ErrTooManyOfClient if a limit is reached.
func (h *Hub) NewStream(client string) (*Stream, error) {
	s := &Stream{hub: h, client: client, ready: make(chan struct{}, 1)}
	s.mu.watchers = make(map[int64]*Watcher)
	h.mu.Lock()
	defer h.mu.Unlock()
	s.usage = cmp.Or(h.mu.clients[client], new(usage))
	switch {
	case h.mu.streams >= share.Limit(h.o.Streams, s.usage.streams+1):
		return nil, ErrTooManyStreams
	case s.usage.streams >= h.o.StreamsPerClient:
		return nil, ErrTooManyOfClient
	}
	h.mu.streams++
	s.usage.streams++
	h.mu.clients[client] = s.usage
	h.counts.streams.Add(1)
	return s, nil
}

// closeStep is how many watchers Close removes each time it holds the hub's lock, so that the
// applier is not held up by a stream with many watchers (watch.W5).
const closeStep = 128

// Close ends all watchers of s and empties the queue. Later calls of Take return nothing, and later
// calls of Close do nothing.
func (s *Stream) Close() {
	h := s.hub
	s.mu.Lock()
	if s.mu.closed {
		s.mu.Unlock()
		return
	}
	s.mu.closed = true
	all := slices.Collect(maps.Values(s.mu.watchers))
	for s.mu.items.len() > 0 {
		i := s.mu.items.pop()
		h.counts.pending.Add(-int64(i.events))
		i.hold(-1)
		if b, ok := i.payload.(*bundle); ok {
			b.read.release()
		}
	}
	s.confirmSent()
	s.mu.controls, s.mu.batches = 0, 0
	s.mu.Unlock()
	for some := range slices.Chunk(all, closeStep) {
		h.mu.Lock()
		for _, w := range some {
			s.mu.Lock()
			h.removeWatcher(w)
			s.mu.Unlock()
		}
		h.mu.Unlock()
	}
	h.shrinkRing()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.streams--
	if s.usage.streams--; s.usage.streams == 0 {
		delete(h.mu.clients, s.client)
	}
	h.counts.streams.Add(-1)
}

// removeWatcher removes w from the hub and its stream. Queued events of w are no longer delivered. The
// caller holds the hub's lock and the stream's.
func (h *Hub) removeWatcher(w *Watcher) {
	s := w.stream
	if w.state == gone {
		return
	}
	h.mu.live.remove(w, liveSlot)
	s.setState(w, gone)
	w.epoch++
	delete(s.mu.watchers, w.id)
	h.mu.cost -= costOf(w.interval)
	h.mu.watchers--
	s.usage.cost -= costOf(w.interval)
	s.usage.watchers--
	s.countForTenant(-1)
	h.counts.watchers.Add(-1)
	if w.prevKV {
		h.counts.prevKV.Add(-1)
	}
	if w.fragment {
		h.counts.fragmenting.Add(-1)
	}
}

// headerRevision returns the revision for created and canceled responses. The caller holds the hub's lock. The
// store may have published a batch that Publish has not been given yet, so this is the greater of
// the two revisions: a client must not see a header older than what it has already read.
func (h *Hub) headerRevision() ident.Revision { return max(h.mu.rev, h.mu.kv.Revision()) }

// Watch creates a watcher and queues the response that says so, or queues an error response.
func (s *Stream) Watch(r Request) {
	h := s.hub
	h.mu.Lock()
	s.mu.Lock()
	err := s.validate(&r)
	lags := false
	rev := h.headerRevision()
	switch {
	case s.mu.closed:
	case err != nil:
		s.queueControl(&Response{WatchID: AllWatchers, Revision: rev, Created: true, Canceled: true, Reason: err.Error()})
	default:
		w := s.register(&r)
		w.resume = cmp.Or(w.start, rev)
		s.queueCreated(w, rev)
		lags = h.startWatcher(w, rev)
	}
	s.mu.Unlock()
	h.mu.Unlock()
	s.wake()
	if lags {
		h.resumed.Store(true)
		wakeup.Signal(h.catchUpWake)
	}
}

// validate returns the reason to refuse r, or nil. It chooses the watch id if the client left it open.
func (s *Stream) validate(r *Request) error {
	h := s.hub
	if r.Interval.Empty() {
		return errEmptyRange
	}
	if r.ID == 0 {
		for s.mu.watchers[s.mu.nextID] != nil {
			s.mu.nextID++
		}
	} else if s.mu.watchers[r.ID] != nil {
		return errDuplicateID
	}
	switch {
	case len(s.mu.watchers) >= h.o.WatchersPerStream:
		return errTooManyOfStream
	case h.mu.watchers >= share.Limit(h.o.Watchers, s.usage.watchers+1):
		return errTooManyWatchers
	case h.mu.cost+costOf(r.Interval) > share.Limit(h.o.WatcherBytes, s.usage.cost+costOf(r.Interval)):
		return errTooManyKeysBytes
	}
	if r.ID == 0 {
		r.ID = s.mu.nextID
		s.mu.nextID++
	}
	return nil
}

// register creates the watcher for a validated request, and counts it against the limits. The caller holds both locks.
func (s *Stream) register(r *Request) *Watcher {
	w := newWatcher(s, r)
	w.id = r.ID
	s.mu.watchers[w.id] = w
	s.mu.maxStart = max(s.mu.maxStart, w.start)
	s.usage.cost += costOf(w.interval)
	s.usage.watchers++
	s.countForTenant(1)
	s.hub.mu.cost += costOf(w.interval)
	s.hub.mu.watchers++
	s.hub.counts.watchers.Add(1)
	if w.prevKV {
		s.hub.counts.prevKV.Add(1)
	}
	if w.fragment {
		s.hub.counts.fragmenting.Add(1)
	}
	return w
}

// startWatcher gives a new watcher its first state and position; rev is the store's revision. One that starts in the
// future is live: it gets events as they are published. One that starts at a compacted revision is cancelled. Any other
// lags, unless the recent revisions in memory serve it at once. lags reports that the catch-up loop must wake.
func (h *Hub) startWatcher(w *Watcher, rev ident.Revision) (lags bool) {
	s := w.stream
	next, returning := h.returning(w)
	switch compacted := h.mu.kv.Compacted(); {
	case w.start == 0:
		w.next = rev + 1
	case w.start > h.mu.rev:
		w.next = w.start
	case w.start < compacted && !returning:
		s.setState(w, lagging)
		h.cancelCompacted(w, compacted)
		return false
	default:
		if w.prevKV && w.start == compacted {
			// The previous versions are compacted, but the ring may have them. Kubernetes expects none.
			h.mu.ring.noPrevKV = max(h.mu.ring.noPrevKV, compacted)
		}
		w.next = next
		s.setState(w, lagging)
		if !h.promote(w) {
			h.mu.newLagging = append(h.mu.newLagging, w)
			return true
		}
		return false
	}
	s.setState(w, live)
	h.mu.live.add(w, &w.live)
	return false
}

// cancelCompacted cancels a watcher whose next revisions are compacted (watch.W7). The caller holds both locks.
func (h *Hub) cancelCompacted(w *Watcher, compacted ident.Revision) {
	h.removeWatcher(w)
	w.stream.queueControl(&Response{WatchID: w.id, Canceled: true, CompactRevision: compacted})
}

// Reject queues an error response for a request that the caller has rejected, so that the client
// gets it in order with the other responses.
func (s *Stream) Reject(reason string) {
	s.hub.mu.Lock()
	rev := s.hub.headerRevision()
	s.hub.mu.Unlock()
	s.mu.Lock()
	s.queueControl(&Response{WatchID: AllWatchers, Revision: rev, Created: true, Canceled: true, Reason: reason})
	s.mu.Unlock()
	s.wake()
}

// Cancel ends the watcher with this id and queues the confirmation, which is the last response for
// that watcher. An unknown id gets no response.
func (s *Stream) Cancel(id int64) {
	h := s.hub
	h.mu.Lock()
	s.mu.Lock()
	if w := s.mu.watchers[id]; w != nil && !s.mu.closed {
		h.removeWatcher(w)
		if s.mu.items.len() > s.mu.controls {
			// Queued events of w are dropped, so progress queued behind them would claim too much (watch.W4).
			s.mu.drops++
		}
		s.queueControl(&Response{WatchID: id, Revision: h.headerRevision(), Canceled: true})
	}
	s.mu.Unlock()
	h.mu.Unlock()
	s.wake()
}

// Progress answers a client's request for progress with the hub's revision. It answers only if the
// stream has watchers, all of them are live, and none starts at a later revision (watch.W4).
func (s *Stream) Progress() {
	h := s.hub
	h.mu.Lock()
	s.mu.Lock()
	if len(s.mu.watchers) > 0 && s.mu.lagging == 0 && s.allStartedBy(h.mu.rev) {
		s.queueControl(&Response{WatchID: AllWatchers, Revision: h.mu.rev, drops: s.mu.drops})
	}
	s.mu.Unlock()
	h.mu.Unlock()
	s.wake()
}

// allStartedBy reports whether no watcher of s starts after rev. maxStart is only an upper bound, because watchers may
// have been cancelled, so it is computed again before the answer is no.
func (s *Stream) allStartedBy(rev ident.Revision) bool {
	if s.mu.maxStart <= rev {
		return true
	}
	s.mu.maxStart = 0
	for _, w := range s.mu.watchers {
		s.mu.maxStart = max(s.mu.maxStart, w.start)
	}
	return s.mu.maxStart <= rev
}

// Tick queues a progress notification for each watcher that asked for them and got no event since
// the last Tick. The caller calls it once for each progress interval.
func (s *Stream) Tick() {
	h := s.hub
	h.mu.Lock()
	s.mu.Lock()
	clientReads := s.mu.controls < maxControls
	for _, w := range s.mu.watchers {
		if !w.progress {
			continue
		}
		if clientReads && w.idle && w.state == live && w.start <= h.mu.rev {
			s.queueControl(&Response{WatchID: w.id, Revision: h.mu.rev, drops: s.mu.drops})
		}
		w.idle = true
	}
	s.mu.Unlock()
	h.mu.Unlock()
	s.wake()
}

// Resumable reports whether the client could resume all watchers on another stream without meeting a compaction that
// this member knows. A client resumes after the last response of each watcher. So the caller must first send progress,
// which has a notification for each watcher that asked for them. It belongs to the goroutine that calls Take.
// Without fromHistory, no watcher may have to resume below the current revision. If the result is true, the caller
// must end the stream, and the hub expects that its watchers may return: see absent.go.
func (s *Stream) Resumable(fromHistory bool) (progress []Response, ok bool) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.items.len() > 0 {
		return nil, false // a notification must not overtake events (watch.W4)
	}
	for _, w := range s.mu.watchers {
		if w.progress && w.state == live && w.resume <= h.mu.rev {
			progress = append(progress, Response{WatchID: w.id, Revision: h.mu.rev})
		} else if w.resume < h.mu.kv.Compacted() || w.resume < h.mu.rev && !fromHistory {
			return nil, false
		}
	}
	h.expectBack(s)
	return progress, true
}
