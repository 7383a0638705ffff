package watch

import (
	"time"

	"holdfast/internal/lib/ident"
)

// ring holds the latest revisions, without a gap and bounded in bytes. It has two bounds: usually it keeps up to limit.
// While a watcher that is a little behind still needs older revisions, it keeps them, up to maxBytes. So a short
// overload does not send all watchers to the history, which costs many times as much. The hub's lock guards it.
type ring struct {
	revisions []*revision // the ring holds revisions[head:]
	head      int
	next      ident.Revision // the revision that the next push must have
	bytes     int64
	limit     int64
	maxBytes  int64
	needed    ident.Revision // watchers that lag a little continue here or later; 0 means that there are none
	noPrevKV  ident.Revision // latest revision whose previous versions are missing, or must not be sent
}

// retainTimeout is how long the ring keeps a revision for watchers that need it. A client that does not
// read does not hold the memory any longer.
const retainTimeout = 15 * time.Second

// first returns the lowest revision that the ring holds, or next if it is empty.
func (r *ring) first() ident.Revision { return r.next - ident.Revision(len(r.revisions)-r.head) }

// firstWith returns the lowest revision from which on the ring can serve a watcher. If withPrevKV is
// set, the watcher wants previous versions, and revisions up to noPrevKV do not serve it.
func (r *ring) firstWith(withPrevKV bool) ident.Revision {
	if withPrevKV {
		return max(r.first(), r.noPrevKV+1)
	}
	return r.first()
}

// push adds the next revision and trims the ring.
func (r *ring) push(v *revision) {
	r.revisions = append(r.revisions, v)
	r.next = v.number + 1
	r.bytes += v.bytes
	r.trim(v.published)
}

// trimStep is how many revisions trim drops while the ring is not too large, so that the hub's lock is free again soon.
const trimStep = 256

// trim drops the oldest revisions while the ring exceeds limit, but never the latest one. Up to maxBytes it keeps those
// that a watcher still needs, and drops only trimStep in one call, to free the hub's lock. more reports that it has
// stopped for that reason.
func (r *ring) trim(now time.Time) (more bool) {
	for n := 0; r.bytes > r.limit && r.head < len(r.revisions)-1; n++ {
		if r.bytes <= r.maxBytes && r.retains(r.revisions[r.head], now) {
			break
		}
		if more = r.bytes <= r.maxBytes && n >= trimStep; more {
			break
		}
		r.drop()
	}
	// Move the rest to the front only when the free part is more than half of the slice. That keeps
	// the average cost of a push constant.
	if r.head > 1024 && r.head > len(r.revisions)/2 {
		n := copy(r.revisions, r.revisions[r.head:])
		clear(r.revisions[n:])
		r.revisions, r.head = r.revisions[:n], 0
	}
	return more
}

// retains reports whether a watcher still needs v and has not had much time to take it.
func (r *ring) retains(v *revision, now time.Time) bool {
	lags := r.needed != 0 && v.number >= r.needed && r.needed >= r.near()
	return (v.queued.Load() > 0 || lags) && now.Sub(v.published) < retainTimeout
}

// oversized reports whether the ring keeps more than usual.
func (r *ring) oversized() bool { return r.bytes > r.limit }

// pin tells the ring that a lagging watcher continues with this revision.
func (r *ring) pin(number ident.Revision) {
	if r.needed == 0 || number < r.needed {
		r.needed = number
	}
}

// near returns the lowest revision at which a watcher counts as a little behind: its distance to
// the ring is at most the length of the ring.
func (r *ring) near() ident.Revision { return r.first() - ident.Revision(len(r.revisions)-r.head) }

// drop removes the oldest revision and frees its events, even if queues of streams still refer to it.
func (r *ring) drop() {
	v := r.revisions[r.head]
	v.content.Store(nil)
	r.bytes -= v.bytes
	r.revisions[r.head] = nil
	r.head++
}

// reset drops everything. next is the revision that will be pushed next.
func (r *ring) reset(next ident.Revision) {
	for r.head < len(r.revisions) {
		r.drop()
	}
	r.revisions, r.head, r.next = nil, 0, next
}

// from returns at most n revisions, starting with number, which the ring must hold.
func (r *ring) from(number ident.Revision, n int) []*revision {
	held := r.revisions[r.head+int(number-r.first()):]
	return held[:min(n, len(held))]
}
