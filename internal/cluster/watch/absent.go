package watch

import (
	"crypto/sha256"
	"fmt"
	"time"

	"holdfast/internal/lib/ident"
)

// An unhealthy member ends streams so that their clients go elsewhere. A client without another endpoint returns. If
// the member has caught up in between and applied a compaction, the client's watchers would be cancelled, although they
// would have gone on in an open stream. So the hub remembers absent watchers for a while, and fills the ring for them.

// absentWatchers has the watchers of the streams that the member has ended. The hub's lock guards it.
type absentWatchers struct {
	quiet map[absentKey]revisionSpan // revisions in which the watcher has no events; nil if no watcher is absent
	until time.Time
}

// absentKey is a hash of a watcher's connection, interval and filter, because an interval may be large.
type absentKey [sha256.Size]byte

// revisionSpan has the revisions from first up to, but not including, end.
type revisionSpan struct{ first, end ident.Revision }

const (
	absenceLimit = time.Minute // after the last stream has left
	maxAbsent    = 1 << 17
)

func absentKeyOf(w *Watcher) absentKey {
	iv := w.interval
	return sha256.Sum256(fmt.Appendf(nil, "%q %d %x-%x %d", w.stream.client, iv.Shape, iv.Start, iv.End, w.filter))
}

// expectBack remembers the watchers of a stream whose queue is empty. The caller holds both locks.
func (h *Hub) expectBack(s *Stream) {
	a := &h.mu.absent
	if a.quiet == nil || len(a.quiet) >= maxAbsent {
		a.quiet = map[absentKey]revisionSpan{}
	}
	a.until = time.Now().Add(absenceLimit)
	for _, w := range s.mu.watchers {
		var quiet revisionSpan
		if w.state == live {
			// The client has taken all its events up to the hub's revision (watch.W3), and resume is beyond the last.
			quiet = revisionSpan{w.resume, h.mu.rev + 1}
			if w.start == 0 && w.resume < w.next {
				quiet.first++ // resume may still be the revision before the watcher's first, which can have an event
			}
		}
		key := absentKeyOf(w)
		if other := a.quiet[key]; other.end == quiet.end {
			quiet.first = min(quiet.first, other.first)
		}
		a.quiet[key] = quiet
		if w.prevKV {
			h.counts.absentPrevKV.Store(true)
		}
	}
}

// anyAbsent reports whether watchers may still return, and otherwise forgets them. The caller holds the hub's lock.
func (h *Hub) anyAbsent() bool {
	if a := &h.mu.absent; a.quiet != nil && time.Now().After(a.until) {
		h.forgetAbsent()
	}
	return h.mu.absent.quiet != nil
}

func (h *Hub) forgetAbsent() {
	h.mu.absent.quiet = nil
	h.counts.absentPrevKV.Store(false)
}

// returning returns the first revision that a new watcher needs, and whether it is an absent one that the ring can
// serve. Only revisions without events for it are skipped, so watch.W1 holds even if another watcher looks the same.
func (h *Hub) returning(w *Watcher) (next ident.Revision, ok bool) {
	if !h.anyAbsent() {
		return w.start, false
	}
	next = w.start
	quiet, ok := h.mu.absent.quiet[absentKeyOf(w)]
	if next >= quiet.first {
		next = max(next, quiet.end)
	}
	return next, ok && next >= h.mu.ring.firstWith(w.prevKV)
}
