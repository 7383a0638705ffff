package watch

import (
	"cmp"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/state/mvcc"
)

// A live watcher gets events as they are published. A lagging one is behind, and the catch-up loop (Run) serves it from
// the ring, which holds the latest revisions in memory, or from the history in the store.

// Defaults for Options.
const (
	DefaultRingBytes    = 16 << 20
	DefaultRingGrowth   = 16
	DefaultChunkChanges = 4096
	DefaultChunkBytes   = 16 << 20
	DefaultHistoryBytes = 64 << 20

	DefaultQueuedEvents = 1 << 18

	DefaultStreams      = 100_000
	DefaultWatchers     = 2_000_000
	DefaultWatcherBytes = 2 << 30
)

// Options are the limits of a Hub. A zero value means the default.
type Options struct {
	RingBytes    int64 // recent events kept in memory
	RingMaxBytes int64 // the same while watchers are a little behind and need them; 0 means 16 times as many
	QueuedEvents int64 // in all queues together; above it, a stream has little room; see Stream.full
	ChunkChanges int   // changes of the history that a pass reads; more if it serves many watchers
	ChunkBytes   int   // bytes of rows that a pass reads
	HistoryBytes int64 // bytes read for clients and not taken yet; above it, passes are small

	ViewMaxAge time.Duration // how long a huge revision is protected from compactions while it is sent; 0 means not at all
	// MustRelease reports whether that protection must end early for a store. It may be nil.
	MustRelease func(*mvcc.Store) bool

	Streams           int   // open at a time
	StreamsPerClient  int   // open on one connection; 0 means a fifth of Streams
	Watchers          int   // of all streams together
	WatchersPerStream int   // of one stream; 0 means a quarter of Watchers
	WatcherBytes      int64 // memory of all watchers together

	Writers *throttle.Writers // catching up pauses for them; nil means that nobody writes
}

func (o *Options) setDefaults() {
	o.RingBytes = cmp.Or(o.RingBytes, DefaultRingBytes)
	o.RingMaxBytes = max(cmp.Or(o.RingMaxBytes, DefaultRingGrowth*o.RingBytes), o.RingBytes)
	o.QueuedEvents = cmp.Or(o.QueuedEvents, DefaultQueuedEvents)
	o.ChunkChanges = cmp.Or(o.ChunkChanges, DefaultChunkChanges)
	o.ChunkBytes = cmp.Or(o.ChunkBytes, DefaultChunkBytes)
	o.HistoryBytes = cmp.Or(o.HistoryBytes, DefaultHistoryBytes)
	o.Streams = cmp.Or(o.Streams, DefaultStreams)
	o.StreamsPerClient = cmp.Or(o.StreamsPerClient, max(1, o.Streams/5))
	o.Watchers = cmp.Or(o.Watchers, DefaultWatchers)
	o.WatchersPerStream = cmp.Or(o.WatchersPerStream, max(1, o.Watchers/4))
	o.WatcherBytes = cmp.Or(o.WatcherBytes, DefaultWatcherBytes)
}

// Hub delivers the changes of a store to all watchers. Any goroutine may call its methods, with
// three exceptions: Publish and Rebase belong to the applier, and Run to one goroutine of its own.
type Hub struct {
	o Options

	counts      counts
	catchUpWake chan struct{} // signals that the catch-up loop has work
	resumed     atomic.Bool   // a watcher has started in the past since catchUp.gather last looked

	mu struct {
		sync.Mutex
		kv         *mvcc.Store    // the current store of the keys
		rev        ident.Revision // of the last published batch
		ring       ring
		live       index
		newLagging []*Watcher // lagging watchers that the catch-up loop has not taken over yet
		absent     absentWatchers
		streams    int
		clients    map[string]*usage // by connection
		tenants    map[string]int    // the number of watchers; see Stream.CountFor
		watchers   int
		cost       int64 // memory of all watchers, see costOf
	}

	// Used by the applier only. Publish reuses the slices.
	wakes   []*Stream // streams to wake after the hub's lock is released
	touched []*Watcher
	groups  []*group
}

// usage is what one connection holds of the hub's limits. The hub's lock guards it.
type usage struct {
	streams, watchers int
	cost              int64
}

// counts holds counters that are read without a lock.
type counts struct {
	streams       atomic.Int64
	watchers      atomic.Int64
	lagging       atomic.Int64
	pending       atomic.Int64 // events in queues
	sent          atomic.Int64
	prevKV        atomic.Int64 // watchers that want previous versions
	absentPrevKV  atomic.Bool  // an absent watcher wants them
	fragmenting   atomic.Int64 // watchers that want each event as one piece
	read          atomic.Int64 // changes read from the history
	ringOversized atomic.Bool  // the ring has more than its usual size
	historyBytes  atomic.Int64 // bytes of chunks that passes have read and clients have not taken
}

// Counts are the metrics of a Hub.
type Counts struct {
	Streams  int64
	Watchers int64
	Lagging  int64 // watchers that have not been given everything yet
	Pending  int64 // events in queues
	Sent     int64 // events handed out since the start
	Read     int64 // changes read from the history since the start, because the ring did not hold them
}

// New returns a hub for kv that starts at the published revision of kv. The caller must not publish
// changes in kv between this call and the first Publish.
func New(kv *mvcc.Store, o Options) *Hub {
	o.setDefaults()
	h := &Hub{o: o, catchUpWake: make(chan struct{}, 1)}
	h.mu.kv = kv
	h.mu.rev = kv.Revision()
	h.mu.ring.limit, h.mu.ring.maxBytes = o.RingBytes, o.RingMaxBytes
	h.mu.ring.reset(h.mu.rev + 1)
	h.mu.clients = make(map[string]*usage)
	h.mu.tenants = make(map[string]int)
	return h
}

// Counts returns the current metrics.
func (h *Hub) Counts() Counts {
	c := &h.counts
	return Counts{c.streams.Load(), c.watchers.Load(), c.lagging.Load(), c.pending.Load(), c.sent.Load(), c.read.Load()}
}

// WantsPrevKV reports whether some watcher wants previous versions. The applier asks before it
// applies a batch, and collects previous versions only if needed. If a batch lacks them, such a
// watcher still gets them, more slowly, from the history.
func (h *Hub) WantsPrevKV() bool { return h.counts.prevKV.Load() > 0 || h.counts.absentPrevKV.Load() }

// Publish takes the changes of a batch that the store has published. The applier calls it before it wakes the callers
// of the batch's commands. So a client that writes and then requests progress gets a revision that includes its write.
func (h *Hub) Publish(c mvcc.Changes) {
	h.mu.Lock()
	if c.Last <= h.mu.rev {
		h.mu.Unlock()
		return
	}
	if !h.anyAbsent() && h.mu.watchers == 0 {
		h.mu.rev = c.Last
		h.mu.ring.reset(c.Last + 1)
		h.mu.Unlock()
		return
	}
	now, fragmenting := time.Now(), h.counts.fragmenting.Load() > 0
	for events := c.Events; len(events) > 0; {
		n := sort.Search(len(events), func(i int) bool { return events[i].Revision > events[0].Revision })
		if events[0].Revision != h.mu.rev+1 { // passing the numbers allocates
			invariant.Check(false, "revision %d is published after %d", events[0].Revision, h.mu.rev)
		}
		if slices.ContainsFunc(events[:n], lacksPrevKV) {
			h.mu.ring.noPrevKV = events[0].Revision
		}
		r := newRevision(events[:n], fragmenting)
		r.published = now
		h.publish(r)
		events = events[n:]
	}
	if c.Unlisted != 0 { // the batch does not list the changes from this revision on
		h.skip(c.Unlisted, c.Last)
	}
	invariant.Check(h.mu.rev == c.Last, "a batch ends at revision %d, its changes at %d", c.Last, h.mu.rev)
	h.counts.ringOversized.Store(h.mu.ring.oversized())
	anyLagging := len(h.mu.newLagging) > 0
	h.mu.Unlock()
	for _, s := range h.wakes {
		s.wake()
	}
	clear(h.wakes)
	h.wakes = h.wakes[:0]
	if anyLagging {
		wakeup.Signal(h.catchUpWake)
	}
}

// Rebase replaces the hub's store after the member has installed a snapshot. Only the applier may call it.
//
// The hub has not seen the changes between its revision and that of kv. So every live watcher
// becomes lagging and reads them from the history of kv, or is cancelled if they are compacted.
//
// The revision of kv can also be lower than the hub's. That happens when a member's state was wrong and is replaced by
// the cluster's. Live watchers then continue with the next revision of kv. Lagging watchers might miss events, but they
// no longer exist: a member with a wrong state has already ended their streams.
func (h *Hub) Rebase(kv *mvcc.Store) {
	h.mu.Lock()
	h.mu.kv = kv
	h.forgetAbsent()
	switch rev := kv.Revision(); {
	case rev > h.mu.rev:
		h.skip(h.mu.rev+1, rev)
	case rev < h.mu.rev:
		h.mu.live.each(func(w *Watcher) {
			w.stream.mu.Lock()
			defer w.stream.mu.Unlock()
			if w.start <= h.mu.rev { // it had begun
				w.next = min(w.next, rev+1)
			}
		})
		h.mu.rev = rev
		h.mu.ring.reset(rev + 1)
		h.mu.ring.noPrevKV = min(h.mu.ring.noPrevKV, rev)
	}
	h.mu.Unlock()
	wakeup.Signal(h.catchUpWake)
}

// shrinkRing lets the ring shrink. It is called when the revisions that the ring retains for
// watchers may no longer be needed.
func (h *Hub) shrinkRing() {
	for more := h.counts.ringOversized.Load(); more; {
		h.mu.Lock()
		more = h.mu.ring.trim(time.Now())
		h.counts.ringOversized.Store(h.mu.ring.oversized())
		h.mu.Unlock()
	}
}

// publish adds a new revision to the in-memory ring, and queues it for the live watchers that want some of its events.
// Those that cannot take it become lagging and leave the index of live watchers.
func (h *Hub) publish(r *revision) {
	events := r.events()
	h.mu.rev = r.number
	alreadyLagging := len(h.mu.newLagging)
	if len(events) == 1 {
		e := &events[0]
		h.groups = h.mu.live.match(e.key, h.groups[:0])
		for _, g := range h.groups {
			h.offerAll(g.watchers, r, e.deleted)
		}
	} else {
		h.offerMatching(r, events)
	}
	h.unlink(h.mu.newLagging[alreadyLagging:])
	h.mu.ring.push(r)
}

// offerMatching collects, for each watcher, the events of r that match it, and offers them together (watch.W2).
func (h *Hub) offerMatching(r *revision, events []event) {
	touched := h.touched[:0]
	for i := range events {
		e := &events[i]
		h.groups = h.mu.live.match(e.key, h.groups[:0])
		for _, g := range h.groups {
			for _, w := range g.watchers {
				if w.filter.omits(e.deleted) {
					continue
				}
				if w.part == nil {
					w.part = &part{r: r}
					touched = append(touched, w)
				}
				w.part.match = append(w.part.match, uint32(i))
			}
		}
	}
	for _, w := range touched {
		w.stream.mu.Lock()
		if n := len(w.part.match); n == len(events) {
			h.offerLocked(w, r.number, r)
		} else {
			h.offerLocked(w, r.number, &bundle{through: r.number, parts: []part{*w.part}, events: n})
		}
		w.stream.mu.Unlock()
		w.part = nil
	}
	clear(touched)
	h.touched = touched[:0]
}

// offerAll offers a revision with a single event to the watchers of one interval. Watchers of the
// same stream are mostly neighbours in the list, so it locks each stream once for a run of them.
func (h *Hub) offerAll(watchers []*Watcher, r *revision, deleted bool) {
	var s *Stream
	for _, w := range watchers {
		if w.filter.omits(deleted) {
			continue
		}
		if w.stream != s {
			if s != nil {
				s.mu.Unlock()
			}
			s = w.stream
			s.mu.Lock()
		}
		h.offerLocked(w, r.number, r)
	}
	if s != nil {
		s.mu.Unlock()
	}
}

// offerLocked queues the events of the revision number for w; payload is the *revision, or a *bundle of some of its
// events. If the queue is full, or w wants prev_kv and the revision lacks it, w becomes lagging and catches up later.
// Watchers that are not live or begin later are skipped. The caller holds the stream's lock.
func (h *Hub) offerLocked(w *Watcher, number ident.Revision, payload any) {
	s := w.stream
	switch {
	case w.state != live || number < w.next:
	case s.full(), w.prevKV && number == h.mu.ring.noPrevKV:
		s.setState(w, lagging)
		w.next = number
		h.mu.newLagging = append(h.mu.newLagging, w)
		h.mu.ring.pin(number)
	default:
		if s.mu.items.len() == 0 {
			h.wakes = append(h.wakes, s)
		}
		s.queueEvents(w, payload)
	}
}

// skip advances the hub over revisions whose events it was not given. Every watcher that might want
// some of them becomes lagging and reads them from the history.
func (h *Hub) skip(first, last ident.Revision) {
	h.mu.rev = last
	h.mu.ring.reset(last + 1)
	known := len(h.mu.newLagging)
	h.mu.live.each(func(w *Watcher) {
		s := w.stream
		s.mu.Lock()
		defer s.mu.Unlock()
		if w.state == live && w.next <= last {
			s.setState(w, lagging)
			w.next = max(w.next, first)
			h.mu.newLagging = append(h.mu.newLagging, w)
		}
	})
	h.unlink(h.mu.newLagging[known:])
}

// unlink removes watchers that have just become lagging from the index of live watchers.
func (h *Hub) unlink(watchers []*Watcher) {
	for _, w := range watchers {
		h.mu.live.remove(w, liveSlot)
	}
}

// markLagging hands the catch-up loop watchers that must read their events again, because the in-memory ring freed them
// before the client took them from its queue.
func (h *Hub) markLagging(watchers []*Watcher) {
	if len(watchers) == 0 {
		return
	}
	h.mu.Lock()
	for _, w := range watchers {
		w.stream.mu.Lock()
		// The watcher may have caught up or been cancelled since.
		lags := w.state == lagging
		w.stream.mu.Unlock()
		if lags {
			h.mu.live.remove(w, liveSlot)
			h.mu.newLagging = append(h.mu.newLagging, w)
		}
	}
	h.mu.Unlock()
	wakeup.Signal(h.catchUpWake)
}
