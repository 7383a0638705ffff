package watch

import (
	"sync"
	"sync/atomic"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/state/command"
)

// AllWatchers is the watch id of a response that concerns all watchers of the stream, or none.
const AllWatchers = -1

// Response is one message for the client, in the terms of etcd's WatchResponse.
type Response struct {
	WatchID         int64
	Revision        ident.Revision // for the header; 0 if the watcher is cancelled because of a compaction
	Created         bool
	Canceled        bool
	CompactRevision ident.Revision
	Reason          string // why a watcher was refused
	Fragment        bool   // the client accepts the events in several responses
	// Events are encoded events fields, to be sent one after another. If Fragment is set, each
	// piece is one event, or several of at most joinedBytes together. Otherwise a piece may be any part of the sequence.
	Events [][]byte
	// Pieces take the place of Events for a huge revision. Such a response is the last one of its Take.
	Pieces []Piece
	Bytes  int // total size of the events
	Count  int // number of events

	drops int // the stream's count of drops when this progress notification was queued

	// quiet is set for a response with events. It has the revisions from the one at which the client would resume
	// without this response, up to that of the first event.
	quiet revisionSpan
}

// Stream is the queue between the hub and one client. Watch, Cancel, Reject, Progress and Tick belong to the goroutine
// that reads the client's requests. Take belongs to the one that writes to the client. Both may run at the same time.
type Stream struct {
	// TakesPieces allows responses with Pieces. It may be set before the first watcher is created.
	TakesPieces bool

	hub    *Hub
	client string // names the connection
	usage  *usage // of that connection
	tenant string // see CountFor; guarded by the hub's lock
	ready  chan struct{}
	notify func() // called instead of signalling ready, if set

	mu struct {
		sync.Mutex
		watchers map[int64]*Watcher
		nextID   int64
		lagging  int            // number of lagging watchers
		maxStart ident.Revision // no watcher starts after this revision
		closed   bool

		items        queue
		controls     int       // control responses in items
		batches      int       // bundles in items
		sending      bool      // a bundle was taken, and is being sent until the next Take
		unsent       []*chunk  // the chunks of such bundles
		lastCreation *creation // shared by the latest watchers, see queueCreated
		waitsForRoom bool      // a lagging watcher waits for room
		drops        int       // how often events queued here were dropped
		takeID       uint64    // changes when a new response must not be merged into older ones
	}
}

// item is one entry of the queue. If w is set, payload is a *revision whose events all go to w, a
// *bundle, or the *creation of w. If w is nil, payload is a *Response.
type item struct {
	w       *Watcher
	epoch   uint32
	events  uint32
	payload any
}

// creation announces that a watcher was created. All watchers created at the same revision share one.
type creation struct{ revision ident.Revision }

// part selects events of one revision: those whose positions are in match, or all if match is nil.
type part struct {
	r     *revision
	match []uint32
}

// bundle holds the parts of one or several revisions for one watcher. It becomes one response, or
// several if it is large.
type bundle struct {
	through ident.Revision // with these parts, the watcher has all its events up to this revision
	parts   []part
	events  int
	read    *chunk // the chunk that the parts belong to; nil if they are in the ring
}

// chunk counts the bytes that a pass of the catch-up loop has read. They count against
// Options.HistoryBytes until every client has taken its events.
type chunk struct {
	hub     *Hub
	bytes   int64
	holders atomic.Int64
	source  *source // nil if all events are in memory
}

// hold adds a holder; release removes one. The bytes count while there is any. A nil chunk is ignored.
func (c *chunk) hold() {
	if c != nil && c.holders.Add(1) == 1 {
		c.hub.counts.historyBytes.Add(c.bytes)
	}
}

func (c *chunk) release() {
	if c != nil && c.holders.Add(-1) == 0 {
		c.hub.counts.historyBytes.Add(-c.bytes)
		if c.source != nil {
			c.source.release()
		}
	}
}

// Ready receives a value when Take may have something to return.
func (s *Stream) Ready() <-chan struct{} { return s.ready }

// Notify replaces the signal of Ready by a call of f. f must not block, because the applier may
// call it. Notify must be called before the first watcher is created.
func (s *Stream) Notify(f func()) { s.notify = f }

func (s *Stream) wake() {
	if s.notify != nil {
		s.notify()
		return
	}
	wakeup.Signal(s.ready)
}

// Unfinished reports whether the caller must call Take again after it has sent what Take returned.
// That is so if the queue is not empty, or if a batch was taken: the catch-up loop reads the next one
// only after Take has confirmed that batch.
func (s *Stream) Unfinished() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.items.len() > 0 || s.mu.sending
}

// maxControls is how many control responses may wait in a queue before the server stops reading requests.
const maxControls = 256

// HasRoom reports whether the queue has room for the response to one more request. The server stops
// reading the requests of a client that does not read its responses.
func (s *Stream) HasRoom() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.controls < maxControls
}

// The caller of the methods below holds the stream's lock.

// minCapacity is how many events may always wait in the queue. See full.
func (s *Stream) minCapacity() int { return 128 + 2*len(s.mu.watchers) }

// maxQueuedEvents is how many events may wait in the queue while there are few in the queues of all
// streams together. So a client that does not read for a moment stays live.
const maxQueuedEvents = 16 << 10

// full reports whether there is no room for another event.
func (s *Stream) full() bool {
	n := s.mu.items.len() - s.mu.controls
	return n >= s.minCapacity() && (n >= maxQueuedEvents || s.hub.counts.pending.Load() >= s.hub.o.QueuedEvents)
}

// canTakeBatch reports whether the stream can take a batch from the catch-up loop. Only one batch
// at a time is queued or being sent.
func (s *Stream) canTakeBatch() bool { return s.mu.batches == 0 && !s.mu.sending && !s.full() }

// queueControl queues a response without events, unless the stream is closed.
func (s *Stream) queueControl(r *Response) {
	if s.mu.closed {
		return
	}
	s.mu.controls++
	s.mu.items.push(item{payload: r})
}

// queueCreated queues the response that says that w was created.
func (s *Stream) queueCreated(w *Watcher, rev ident.Revision) {
	if s.mu.lastCreation == nil || s.mu.lastCreation.revision != rev {
		s.mu.lastCreation = &creation{rev}
	}
	s.mu.controls++
	s.mu.items.push(item{w: w, payload: s.mu.lastCreation})
}

// queueEvents queues a *revision or a *bundle for w, and holds its memory until it is taken. The item carries w's
// epoch, so it is dropped if w is cancelled or set back before then.
func (s *Stream) queueEvents(w *Watcher, what any) {
	if s.mu.closed {
		return
	}
	n := 0
	switch what := what.(type) {
	case *revision:
		n = len(what.events())
	case *bundle:
		n = what.events
		s.mu.batches++
		what.read.hold()
	}
	s.hub.counts.pending.Add(int64(n))
	i := item{w, w.epoch, uint32(n), what}
	i.hold(1)
	s.mu.items.push(i)
}

// hold adds delta to the reference counts of the revisions in i, by which the in-memory ring knows that they are still
// needed: 1 when i is queued, -1 when it is taken. Events that were read from the store are not in the ring.
func (i *item) hold(delta int64) {
	switch what := i.payload.(type) {
	case *revision:
		what.queued.Add(delta)
	case *bundle:
		if what.read != nil {
			return
		}
		for _, p := range what.parts {
			p.r.queued.Add(delta)
		}
	}
}

// setState moves w to another state and keeps the number of lagging watchers up to date.
func (s *Stream) setState(w *Watcher, to state) {
	w.state = to
	if lags := to == lagging; lags != w.counted {
		w.counted = lags
		if lags {
			s.mu.lagging++
			s.hub.counts.lagging.Add(1)
		} else {
			s.mu.lagging--
			s.hub.counts.lagging.Add(-1)
		}
	}
}

// Watched returns the number of the stream's watchers, and the intervals of at most limit of them, chosen at random.
func (s *Stream) Watched(limit int) (watchers int, some []command.Interval) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.mu.watchers {
		if len(some) == limit {
			break
		}
		some = append(some, w.interval)
	}
	return len(s.mu.watchers), some
}
