package watch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// catchUp serves the lagging watchers: those whose next revision is already published. Live ones get events as they are
// published. The ring holds the latest revisions in memory; the history is in the store. catchUp works in passes that
// sweep over the revisions from low to high, and starts again at the lowest revision that a watcher needs. A pass reads
// one chunk, from the ring or from the history. It serves every lagging watcher whose next lies in the chunk and whose
// stream has room for a batch.
type catchUp struct {
	hub           *Hub
	all           []*Watcher
	index         index
	sweep         ident.Revision // the next pass prefers to begin here or later
	near          ident.Revision // watchers that continue here or later lag a little; see ring.near
	needed        ident.Revision // the lowest revision with which one of them continues, 0 if there are none
	groups        []*group
	selected      []*Watcher // the watchers that the current pass serves
	pass          uint64
	prevKV        bool   // some served watcher wants previous versions
	withoutPrevKV bool   // some served watcher does not want them
	next          uint32 // number for the next change that some watcher wants

	throttled bool // writers wait, so the pass is short

	sweepBegan  time.Time
	historyLeft bool      // the last pass has read the history, and not to its end
	served      []*Stream // of the watchers that the last pass has advanced; a stream may be there several times
}

// groupMatches holds what a pass needs and finds for one group of watchers. It is valid only for
// the pass whose number it has.
type groupMatches struct {
	pass      uint64
	from      ident.Revision       // the lowest next of the served watchers
	wantsType [2]bool              // whether some watcher wants puts (0), deletes (1)
	prevKV    bool                 // some watcher wants previous versions
	inMemory  bool                 // the stream of some watcher takes no Pieces
	numbers   []uint32             // the matching changes, as numbered by matchChange
	parts     [skipVariants][]part // the matches as each set of filters gives them
	made      [skipVariants]bool   // which of parts are computed
}

// Run serves the lagging watchers, which are behind the current revision, until ctx ends, and then returns nil. Each
// step sends them one chunk of past events. If it cannot read the store it returns that error. It starts no goroutine.
func (h *Hub) Run(ctx context.Context) error {
	c := &catchUp{hub: h}
	work := h.o.Writers.Work(throttle.CatchUp)
	for {
		select {
		case <-h.catchUpWake:
		case <-ctx.Done():
			return nil
		}
		work.Begin()
		c.sweepBegan = time.Now()
		for more := true; more; {
			began := time.Now()
			var err error
			if more, err = c.step(ctx); err != nil {
				if ctx.Err() != nil {
					return nil
				}
				return fmt.Errorf("read the history for watchers: %w", err)
			}
			if more {
				took := time.Since(began)
				work.Pause(ctx)
				c.keepTogether(ctx, work, took)
				c.gather(ctx, work)
			}
		}
		c.gatherFallen(ctx)
	}
}

// While writers wait, a pass reads fewer changes.
const (
	throttledChanges    = 512
	throttledMaxChanges = 8192 // limit for many watchers; a change costs a look at each
)

// step serves the watchers that are behind with one chunk of past events. Those that have caught up become live: they
// get further events as these are published. more reports whether there may be work for another step.
func (c *catchUp) step(ctx context.Context) (more bool, err error) {
	clear(c.served)
	c.served, c.historyLeft = c.served[:0], false
	c.takeLagging()
	start := c.selectWatchers()
	c.pinRing()
	if len(c.selected) == 0 {
		return false, nil
	}
	if start < c.sweep {
		c.sweepBegan = time.Now()
	}
	to, err := c.serve(ctx, start)
	if err != nil {
		return false, err
	}
	c.sweep = to + 1
	c.promote()
	return true, nil
}

// takeLagging moves the watchers that have fallen behind since the last pass from the hub's list into the catch-up
// loop's own list and key index.
func (c *catchUp) takeLagging() {
	h := c.hub
	h.mu.Lock()
	added := h.mu.newLagging
	h.mu.newLagging = nil
	c.near = h.mu.ring.near()
	h.mu.Unlock()
	for _, w := range added {
		if w.lag.group == nil {
			c.index.add(w, &w.lag)
			c.all = append(c.all, w)
		}
	}
}

// pinRing tells the in-memory buffer of recent revisions (the ring) the lowest one that a lagging watcher still needs,
// so that it keeps those and frees the rest.
func (c *catchUp) pinRing() {
	h := c.hub
	h.mu.Lock()
	if c.needed != 0 || len(h.mu.newLagging) == 0 { // watchers that have just become lagging have pinned it themselves
		h.mu.ring.needed = c.needed
	}
	h.mu.Unlock()
	h.shrinkRing()
}

// selectWatchers selects the lagging watchers whose streams have room for events, and returns the revision at which the
// next pass begins. That is the lowest one needed beyond the last pass, or else the lowest one needed at all, so that
// one slow watcher cannot starve the others. It also drops watchers that no longer lag.
func (c *catchUp) selectWatchers() (start ident.Revision) {
	c.pass++
	clear(c.selected)
	c.selected, c.next, c.prevKV, c.withoutPrevKV = c.selected[:0], 0, false, false
	c.needed = 0
	lowest, lowestAhead := ident.Revision(0), ident.Revision(0) // 0 means none
	keep := c.all[:0]
	for _, w := range c.all {
		s := w.stream
		s.mu.Lock()
		lags := w.state == lagging
		w.selected = lags && s.canTakeBatch()
		if lags && !w.selected {
			s.mu.waitsForRoom = true
		}
		w.from, w.seen = w.next, w.epoch
		s.mu.Unlock()
		if !lags {
			c.index.remove(w, lagSlot)
			continue
		}
		keep = append(keep, w)
		if w.from >= c.near && (c.needed == 0 || w.from < c.needed) {
			c.needed = w.from
		}
		if !w.selected {
			continue
		}
		c.selected = append(c.selected, w)
		if lowest == 0 || w.from < lowest {
			lowest = w.from
		}
		if w.from >= c.sweep && (lowestAhead == 0 || w.from < lowestAhead) {
			lowestAhead = w.from
		}
		c.addToGroup(w)
	}
	clear(c.all[len(keep):])
	c.all = keep
	return cmp.Or(lowestAhead, lowest)
}

// addToGroup merges what a lagging watcher asks for (start revision, event types, prev_kv) into the needs of all
// watchers of its key range. So one pass over the history matches each change once for the range, not once for each
// watcher.
func (c *catchUp) addToGroup(w *Watcher) {
	needs := w.lag.group.found
	if needs == nil {
		needs = new(groupMatches)
		w.lag.group.found = needs
	}
	if needs.pass != c.pass { // left from an earlier pass
		*needs = groupMatches{pass: c.pass, from: w.from, numbers: needs.numbers[:0]}
	}
	needs.from = min(needs.from, w.from)
	needs.wantsType[0] = needs.wantsType[0] || !w.filter.omits(false) // some watcher wants puts
	needs.wantsType[1] = needs.wantsType[1] || !w.filter.omits(true)  // some watcher wants deletes
	needs.prevKV = needs.prevKV || w.prevKV
	needs.inMemory = needs.inMemory || !w.stream.TakesPieces
	c.prevKV = c.prevKV || w.prevKV
	c.withoutPrevKV = c.withoutPrevKV || !w.prevKV
}

// matchChange is called for each change that a pass reads. If watchers want it, it gets the next number, which is
// recorded for each key range (group) that wants it. The result tells mvcc how much of the change to read.
func (c *catchUp) matchChange(rev ident.Revision, deleted bool, key []byte) mvcc.Wanted {
	wanted := c.findGroups(rev, deleted, key)
	for _, g := range c.groups {
		g.found.numbers = append(g.found.numbers, c.next)
	}
	if wanted != mvcc.NotWanted {
		c.next++
	}
	return wanted
}

// findGroups sets c.groups to the groups that want a change, and returns how much of it they need.
func (c *catchUp) findGroups(rev ident.Revision, deleted bool, key []byte) (wanted mvcc.Wanted) {
	eventType := 0 // index into wantsType: 0 for a put, 1 for a delete
	if deleted {
		eventType = 1
	}
	matching := c.index.match(key, c.groups[:0])
	c.groups = matching[:0]
	for _, g := range matching {
		needs := g.found
		if needs == nil || needs.pass != c.pass || needs.from > rev || !needs.wantsType[eventType] {
			continue
		}
		c.groups = append(c.groups, g)
		wanted = max(wanted, mvcc.WantRow)
		if needs.prevKV {
			wanted = mvcc.WantPrevKV
		}
	}
	return wanted
}

// eventRef locates a wanted change: event i of r.
type eventRef struct {
	r *revision
	i uint32
}

// ringChunk is how many revisions a pass takes from the ring.
const ringChunk = 1024

// serve gives the selected watchers one chunk of events from the revision start on, and returns the last revision
// covered. The events come from the in-memory ring of recent revisions if it has them, and otherwise from the store.
func (c *catchUp) serve(ctx context.Context, start ident.Revision) (to ident.Revision, err error) {
	h := c.hub
	h.mu.Lock()
	rev := h.mu.rev
	c.throttled = h.o.Writers.Waiting()
	var held []*revision
	if start >= h.mu.ring.firstWith(c.prevKV) && start <= rev {
		held = slices.Clone(h.mu.ring.from(start, ringChunk))
	}
	h.mu.Unlock()
	if start > rev {
		return start - 1, nil // the watchers have everything; promote makes them live
	}
	var places []eventRef
	var read *chunk // stays nil if the events come from the ring
	if len(held) > 0 {
		places, to = c.fromRing(held)
	}
	if to == 0 {
		c.resetMatches()
		read = &chunk{hub: h}
		if places, to, err = c.fromHistory(ctx, start, read); err != nil || to == 0 {
			return start - 1, err
		}
		read.hold()
		defer read.release()
	}
	c.deliver(places, start, to, read)
	return to, nil
}

// resetMatches discards the matches found in revisions that the ring has dropped in the meantime.
// serve then starts over with the history.
func (c *catchUp) resetMatches() {
	if c.next == 0 {
		return
	}
	c.pass, c.next = c.pass+1, 0
	for _, w := range c.selected {
		c.addToGroup(w)
	}
}

// fromRing returns the changes that the selected watchers want among held, which are consecutive revisions from the
// in-memory ring, and the last revision examined. to is 0 if the ring has freed the first of them in the meantime.
func (c *catchUp) fromRing(held []*revision) (places []eventRef, to ident.Revision) {
	for _, r := range held {
		events := r.events()
		if events == nil {
			break
		}
		for i := range events {
			e := &events[i]
			if c.matchChange(r.number, e.deleted, e.key) != mvcc.NotWanted {
				places = append(places, eventRef{r, uint32(i)})
			}
		}
		to = r.number
	}
	return places, to
}

// A pass that serves many watchers reads more. Then each watcher gets several changes in one
// response, and the encoded events of a key are contiguous.
const (
	changesPerWatcher = 5       // changes for each served watcher
	maxPassChanges    = 1 << 16 // limit for one pass
)

// smallChunk is how many bytes a pass reads while clients have not taken Options.HistoryBytes of
// what earlier passes read.
const smallChunk = 16 << 10

// fromHistory reads from the store one chunk of the changes that the selected watchers want, from start on, and encodes
// them once for all. to is the last revision read. It is 0 if start is compacted, in which case the watchers that
// needed it are cancelled, or if the store was replaced.
func (c *catchUp) fromHistory(ctx context.Context, start ident.Revision, read *chunk) (places []eventRef, to ident.Revision, err error) {
	h := c.hub
	h.mu.Lock()
	kv := h.mu.kv
	h.mu.Unlock()
	view, err := kv.View()
	if errors.Is(err, store.ErrReplaced) {
		return nil, 0, nil // Rebase gives the hub the new store
	}
	if err != nil {
		return nil, 0, err
	}
	defer func() {
		if read.source == nil {
			_ = view.Close()
		}
	}()
	if start > view.Revision() {
		return nil, 0, nil // the new store has a lower revision than the old one
	}
	size := h.o.ChunkBytes
	if h.counts.historyBytes.Load() > h.o.HistoryBytes {
		size = min(size, smallChunk)
	}
	changes, maxChanges := h.o.ChunkChanges, maxPassChanges
	if c.throttled {
		changes, maxChanges = min(changes, throttledChanges), throttledMaxChanges
	}
	changes = max(changes, min(changesPerWatcher*len(c.selected), maxChanges))
	events, to, err := c.readChunk(ctx, view, mvcc.HistoryQuery{From: start, MaxChanges: changes, MaxBytes: size})
	if errors.Is(err, mvcc.ErrCompacted) {
		c.cancelCompacted(view.Compacted())
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	if to < start {
		return c.readLarge(ctx, view, start, read)
	}
	c.historyLeft = to < view.Revision()
	h.counts.read.Add(int64(len(events)))
	places = make([]eventRef, 0, len(events))
	var revisions []*revision
	for len(events) > 0 {
		// Take the n events of the next revision.
		n := sort.Search(len(events), func(i int) bool { return events[i].Revision > events[0].Revision })
		r := newRevision(events[:n], false)
		read.bytes += r.bytes
		for i := range n {
			places = append(places, eventRef{r, uint32(i)})
		}
		revisions = append(revisions, r)
		events = events[n:]
	}
	encodeBlock(revisions, c.withoutPrevKV, c.prevKV)
	return places, to, nil
}

// cancelCompacted cancels every lagging watcher whose next revision is compacted and no longer in the in-memory ring.
// The condition on the ring is the same as in serve, so the watcher at which the pass began is always among them.
// Otherwise the catch-up loop would try the same pass for ever.
func (c *catchUp) cancelCompacted(compacted ident.Revision) {
	h := c.hub
	for _, w := range c.all {
		s := w.stream
		h.mu.Lock()
		s.mu.Lock()
		canceled := w.state == lagging && w.next < compacted && w.next < h.mu.ring.firstWith(c.prevKV)
		if canceled {
			h.cancelCompacted(w, compacted)
			// Queued events of w are dropped, so progress queued behind them would claim too much (watch.W4).
			s.mu.drops++
		}
		s.mu.Unlock()
		h.mu.Unlock()
		if canceled {
			s.wake()
		}
	}
}

// deliver queues, for each selected watcher, its events in the revisions from start to to, and advances it past to.
// places locates the events that the pass has found. read accounts for their memory if they came from the store, and
// is nil otherwise.
func (c *catchUp) deliver(places []eventRef, start, to ident.Revision, read *chunk) {
	for _, w := range c.selected {
		if w.from < start || w.from > to {
			continue
		}
		parts := c.eventsByRevision(w, places)
		first, _ := slices.BinarySearchFunc(parts, w.from, func(p part, rev ident.Revision) int { return int(p.r.number - rev) })
		parts = parts[first:]
		b := &bundle{through: to, parts: parts, read: read}
		for i := range parts {
			b.events += len(parts[i].match)
		}
		s := w.stream
		c.served = append(c.served, s)
		s.mu.Lock()
		if w.state == lagging && w.epoch == w.seen { // not cancelled or set back since it was selected
			if len(parts) > 0 {
				s.queueEvents(w, b)
			}
			w.next = to + 1
		}
		s.mu.Unlock()
		if len(parts) > 0 {
			s.wake()
		}
	}
}

// eventsByRevision returns the events of this pass that w must receive, grouped by revision.
// Watchers with the same key range and filters share the result.
func (c *catchUp) eventsByRevision(w *Watcher, places []eventRef) []part {
	matches := w.lag.group.found
	if matches.pass != c.pass || matches.made[w.filter] {
		return matches.parts[w.filter]
	}
	var parts []part
	for _, n := range matches.numbers {
		if int(n) >= len(places) {
			break // the chunk ended before this change
		}
		place := places[n]
		if events := place.r.events(); events != nil && w.filter.omits(events[place.i].deleted) {
			continue
		}
		if len(parts) == 0 || parts[len(parts)-1].r != place.r {
			parts = append(parts, part{r: place.r})
		}
		last := &parts[len(parts)-1]
		last.match = append(last.match, place.i)
	}
	matches.parts[w.filter], matches.made[w.filter] = parts, true
	return parts
}

// promote makes those selected watchers live that have nearly caught up, so that they get further events as these are
// published. It works in small steps, so that the applier does not wait long for the hub's lock.
func (c *catchUp) promote() {
	h := c.hub
	for picks := range slices.Chunk(c.selected, promoteStep) {
		h.mu.Lock()
		for _, w := range picks {
			s := w.stream
			s.mu.Lock()
			if w.state == lagging && s.canPromote(w, h.mu.rev) && h.promote(w) {
				w.selected = false
			}
			s.mu.Unlock()
		}
		h.mu.Unlock()
		for _, w := range picks {
			if !w.selected { // promoted above
				w.stream.wake()
			}
		}
	}
}

// canPromote reports whether the queue allows w to become live: either the stream has room for a
// batch, or w needs none.
func (s *Stream) canPromote(w *Watcher, rev ident.Revision) bool {
	return w.next > rev || s.canTakeBatch()
}

// Limits for the work done each time the hub's lock is held.
const (
	promoteStep      = 16
	promoteRevisions = 128
	promoteEvents    = 1024
)

// promote queues the last events that a lagging watcher lacks and makes it live, so that it gets further ones as they
// are published. It returns false if the in-memory ring does not hold all of them, or if they are too many to handle
// under the lock. The caller holds the locks of the hub and of the stream.
func (h *Hub) promote(w *Watcher) bool {
	s := w.stream
	if w.next <= h.mu.rev {
		if w.next < h.mu.ring.firstWith(w.prevKV) || h.mu.rev-w.next >= promoteRevisions {
			return false
		}
		b := &bundle{through: h.mu.rev}
		visited := 0
		for _, r := range h.mu.ring.from(w.next, promoteRevisions) {
			events := r.events()
			if visited += len(events); visited > promoteEvents && visited > len(events) {
				return false
			}
			var match []uint32
			for i := range events {
				e := &events[i]
				if w.interval.Contains(e.key) && !w.filter.omits(e.deleted) {
					match = append(match, uint32(i))
				}
			}
			if len(match) > 0 {
				b.parts = append(b.parts, part{r, match})
				b.events += len(match)
			}
		}
		if len(b.parts) > 0 {
			s.queueEvents(w, b)
		}
		w.next = h.mu.rev + 1
	}
	s.setState(w, live)
	// A watcher that became lagging in Take stays in the index of live watchers until Hub.markLagging runs.
	if w.live.group == nil {
		h.mu.live.add(w, &w.live)
	}
	return true
}
