package watch

import (
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Request describes a watcher to create.
type Request struct {
	ID       int64            // 0 lets the stream choose the lowest number it has not used yet
	Interval command.Interval // the hub keeps its bytes; the caller must not change them
	Start    ident.Revision   // the first revision to deliver, not negative; 0 means the next one

	PrevKV   bool // events carry the version that they replace
	Fragment bool // responses may be split; copied to Response.Fragment
	Progress bool // send progress notifications while the watcher is idle
	NoPut    bool // leave out puts
	NoDelete bool // leave out deletes
}

// Watcher is one watcher of a stream. A member may have millions, so the fields are ordered to
// avoid padding. Each field says which lock or goroutine it belongs to.
type Watcher struct {
	id       int64
	stream   *Stream
	interval command.Interval
	start    ident.Revision // as the client asked for it; 0 means from the next revision on

	prevKV   bool
	fragment bool
	progress bool
	filter   eventFilter

	// Guarded by the stream's lock.
	state   state
	idle    bool // no event was taken since the last Tick
	counted bool // included in the stream's count of lagging watchers

	selected      bool           // served by the current pass; catch-up only
	next          ident.Revision // not given yet; a lower bound while live; stream's lock
	resume        ident.Revision // where the client would resume after the responses taken so far; stream's lock
	takeID        uint64         // number of the Take that has a response for this watcher; stream's lock
	responseIndex uint32         // index of that response in Take's list; stream's lock
	epoch         uint32         // queued items with an older epoch are not delivered; stream's lock

	// Guarded by the hub's lock.
	live slot  // position in the index of live watchers
	part *part // matches so far in the revision that offerMatching works on

	// Used by the catch-up loop only.
	lag  slot           // position in the index of lagging watchers
	from ident.Revision // next, when the watcher was selected for the pass
	seen uint32         // epoch at that moment
}

type state uint8

const (
	lagging state = iota
	live
	gone
)

// eventFilter is the set of event types that a watcher filters out.
type eventFilter uint8

const (
	skipPuts eventFilter = 1 << iota
	skipDeletes
	skipVariants = 4
)

// omits reports whether the filter leaves out a delete event (deleted is true) or a put event (false).
func (s eventFilter) omits(deleted bool) bool {
	if deleted {
		return s&skipDeletes != 0
	}
	return s&skipPuts != 0
}

// watcherCost is the memory of a watcher without its interval, rounded up. It includes the
// watcher's share of the queue.
const watcherCost = 768

func newWatcher(s *Stream, r *Request) *Watcher {
	w := &Watcher{stream: s, interval: r.Interval, start: r.Start, prevKV: r.PrevKV, fragment: r.Fragment, progress: r.Progress, idle: true}
	if r.NoPut {
		w.filter |= skipPuts
	}
	if r.NoDelete {
		w.filter |= skipDeletes
	}
	return w
}

// costOf estimates the memory of a watcher of iv, for the hub's limit.
func costOf(iv command.Interval) int64 { return watcherCost + 2*int64(len(iv.Start)+len(iv.End)) }

func liveSlot(w *Watcher) *slot { return &w.live }
func lagSlot(w *Watcher) *slot  { return &w.lag }
