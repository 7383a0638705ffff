package wiring

import (
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/writeback"
	"holdfast/internal/storage/store"
)

// compactionDebt watches Pebble's backlog, and decides which fraction of their pauses flushes, compactions and
// file removals skip.
//
// Compactions run just fast enough to keep up with the writers. If they paused in full until the store nears a
// write stall, and not at all from then on, writers would lack processors for seconds.
type compactionDebt struct {
	writers   *throttle.Writers
	queue     *writeback.Queue
	store     atomic.Pointer[func() store.Debt] // returns the debt of the current store; nil until the node exists
	nearStall atomic.Bool                       // Pebble may soon stall writes

	flushes, merges, removals atomic.Int32 // the fractions of their pauses that they skip, in percent

	mu struct {
		sync.Mutex
		refreshed time.Time
		steady    int32 // the value of merges while no stall is near
	}
}

const (
	refreshInterval     = 100 * time.Millisecond // how often the debt is read
	urgencyStep         = 2                      // by how much one reading changes steady
	maxSteady           = 95
	targetSublevels     = 7         // with more of them in level 0, compactions become faster
	urgentObsoleteBytes = 256 << 20 // bytes of tables whose removal is urgent
)

// setSource sets the function that returns the debt of the current store.
func (d *compactionDebt) setSource(current func() store.Debt) { d.store.Store(&current) }

// serialCompactions reports whether one compaction at a time is enough.
func (d *compactionDebt) serialCompactions() bool { return d.writers.Waiting() && !d.nearStall.Load() }

// urgency returns a function that refreshes the debt, if that is due, and returns the fraction in part.
func (d *compactionDebt) urgency(part *atomic.Int32) func() float64 {
	return func() float64 {
		d.refresh()
		return float64(part.Load()) / 100
	}
}

// refresh reads how far Pebble's background work is behind, at most once in refreshInterval. From that it
// sets how many percent of their pauses flushes, compactions (merges) and file removals skip. For compactions
// that follows the depth of level 0 in small steps. Near a write stall, nothing pauses.
func (d *compactionDebt) refresh() {
	current := d.store.Load()
	// Asking the store may wait for one of its locks. While one goroutine asks, the others go on.
	if current == nil || !d.mu.TryLock() {
		return
	}
	defer d.mu.Unlock()
	now := time.Now()
	if now.Sub(d.mu.refreshed) < refreshInterval {
		return
	}
	d.mu.refreshed = now
	debt := (*current)()
	step := int32(-urgencyStep)
	if debt.Sublevels > targetSublevels {
		step = urgencyStep
	}
	d.mu.steady = min(max(d.mu.steady+step, 0), maxSteady)
	// Garbage shortens the same pauses. Flushes are among them, because each of the reclaimer's merges waits for one.
	flushes := int32(100 * debt.MergeUrgency)
	merges := max(d.mu.steady, flushes)
	removals := int32(100 * debt.RemovalUrgency)
	if debt.Obsolete > urgentObsoleteBytes || debt.LowDiskSpace {
		removals = 100
	}
	if debt.NearStall() {
		flushes, merges, removals = 100, 100, 100
	}
	d.nearStall.Store(debt.NearStall())
	d.queue.Hurry(float64(merges) / 100)
	d.flushes.Store(flushes)
	d.merges.Store(merges)
	d.removals.Store(removals)
}
