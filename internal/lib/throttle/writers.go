// Package throttle lets background work pause while clients wait for their writes.
//
// A write waits for the log and for the applier. Both need a processor for a moment, many times a
// second, and the log needs the disk. Background work that computes or writes without a pause keeps
// them waiting: the Go runtime lets a goroutine compute for 10 ms before another one gets its
// processor. So background work is done in small pieces, with pauses in between.
//
// Invariants:
//
//	P1  Writers wait while the log is written or entries are applied, however long that takes. So
//	    background work also pauses while it is itself the cause of a slow disk.
//	P2  A pause is limited by the work before it. So background work gets its share of the time
//	    whatever the writers do.
//
// Use: the log's writer and the applier report to Writers. Everything that works beside them has a
// Work, and calls its Pause after each piece. shares.go has the share of each kind of work.
package throttle

import (
	"sync/atomic"
	"time"
)

// recent is how long after a write more writes are expected.
const recent = 100 * time.Millisecond

// Writers knows whether clients wait for writes. A nil *Writers is one for which nobody ever waits.
type Writers struct {
	started  time.Time
	inFlight atomic.Int32 // writes of the log and batches of entries
	served   atomic.Int64 // when the last write was done, since started; 0 before the first

	logWrite atomic.Pointer[chan struct{}] // closed when the present write of the log ends; nil between writes
	logBytes atomic.Int64                  // the size of that write; 0 between writes
}

// New returns a Writers for one member.
func New() *Writers { return &Writers{started: time.Now()} }

// Begin is called before the log is written and before entries are applied.
func (w *Writers) Begin() { w.inFlight.Add(1) }

// End is called after what Begin has announced.
func (w *Writers) End() { w.inFlight.Add(-1) }

// BeginLogWrite is called before the log uses the disk, by one goroutine.
func (w *Writers) BeginLogWrite(bytes int64) {
	w.logBytes.Store(bytes)
	w.logWrite.Store(new(make(chan struct{})))
}

// EndLogWrite is called when the log has left the disk.
func (w *Writers) EndLogWrite() {
	w.logBytes.Store(0)
	close(*w.logWrite.Swap(nil))
}

// LogWriteBytes returns the size of the present write of the log, or 0.
func (w *Writers) LogWriteBytes() int64 {
	if w == nil {
		return 0
	}
	return w.logBytes.Load()
}

// AwaitLogWrite waits until the present write of the log has ended, if there is one, but not longer than limit.
func (w *Writers) AwaitLogWrite(limit time.Duration) {
	if w == nil {
		return
	}
	if ended := w.logWrite.Load(); ended != nil {
		select {
		case <-*ended:
		case <-time.After(limit):
		}
	}
}

// Served is called when the write of a client was applied. Entries that carry nothing but the time do not count.
func (w *Writers) Served() { w.served.Store(int64(time.Since(w.started)) | 1) }

// Waiting reports whether somebody waits for a write, or probably will soon.
func (w *Writers) Waiting() bool {
	if w == nil {
		return false
	}
	served := w.served.Load()
	return w.inFlight.Load() > 0 || served > 0 && time.Since(w.started)-time.Duration(served) < recent
}
