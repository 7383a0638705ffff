package archiver

import (
	"sync"
	"sync/atomic"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
)

// RecentChanges buffers the latest changes of keys, so that the Archiver need not search for them in
// the store. It holds them without a gap, or nothing. The zero value is ready for use.
type RecentChanges struct {
	on atomic.Bool
	mu struct {
		sync.Mutex
		events []mvcc.Event
		first  ident.Revision // all changes from here on are in events
		last   ident.Revision // up to here; 0 if nothing was put yet
		bytes  int
	}
}

// maxRecentBytes limits the buffer. Above it, everything is dropped.
const maxRecentBytes = 32 << 20

// OnApplied buffers the changes of a batch. It belongs into node.Config.OnApplied.
func (r *RecentChanges) OnApplied(p *machine.Pending) { r.put(p.Changes()) }

// put appends the key changes of an applied batch. The buffer must hold consecutive revisions, so it starts anew after a missing
// revision and after a batch that does not list all its events. It does so above maxRecentBytes too.
func (r *RecentChanges) put(c mvcc.Changes) {
	if !r.on.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	m := &r.mu
	if c.Last == m.last || len(c.Events) == 0 && c.Unlisted == 0 {
		return
	}
	if len(c.Events) > 0 && c.Events[0].Revision != m.last+1 {
		r.drop(c.Events[0].Revision)
	}
	r.add(c.Events)
	m.last = c.Last
	if m.bytes > maxRecentBytes || c.Unlisted != 0 {
		r.drop(c.Last + 1)
	}
}

func (r *RecentChanges) add(events []mvcc.Event) {
	const overhead = 200 // of an event
	for i := range events {
		r.mu.bytes += len(events[i].Row.Encoded) + overhead
	}
	r.mu.events = append(r.mu.events, events...)
}

// drop empties the buffer. first is the next revision that it can hold.
func (r *RecentChanges) drop(first ident.Revision) {
	r.mu.events, r.mu.first, r.mu.bytes = nil, first, 0
}

// take removes and returns the changes after one revision and up to another, in order. ok is false if
// the buffer lacks some; the caller then reads them from the store. The first call starts the
// buffering. The caller must not change the result.
func (r *RecentChanges) take(after, until ident.Revision) (events []mvcc.Event, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.on.Swap(true) {
		return nil, false
	}
	m := &r.mu
	if m.last < until || m.first > after+1 {
		return nil, false
	}
	end := 0
	for ; end < len(m.events) && m.events[end].Revision <= until; end++ {
		if m.events[end].Revision > after {
			events = append(events, m.events[end])
		}
	}
	rest := m.events[end:]
	r.drop(until + 1)
	r.add(rest)
	return events, true
}

// stop empties the buffer and ends the buffering until the next call of take.
func (r *RecentChanges) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.on.Store(false)
	r.drop(0)
	r.mu.last = 0
}
