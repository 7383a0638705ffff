package node

import (
	"errors"
	"time"

	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/storage/store"
)

// The space meter measures the garbage of the store, for the rule in package space. The reclaimer runs the
// merges that Pebble would not run by itself. They are two goroutines, so that the urgency also rises during a long
// merge.

// meterInterval is the least time between two measurements.
const meterInterval = 250 * time.Millisecond

// watchSpace measures the store whenever it has changed, and wakes the reclaimer if it has work. An idle store costs
// nothing. It returns when the store is closed or has failed.
func (m maintenance) watchSpace() error {
	n := m.node
	for first := true; ; first = false {
		// One measurement answers all signals so far. A change during it signals again.
		wakeup.Clear(m.DB.Changed())
		wakeup.Clear(m.wakeMeter)
		space, err := m.KV.Space()
		if err != nil {
			return err
		}
		r := m.garbage.Load().Next(space, int64(m.DB.LevelBytes()), n.now())
		m.garbage.Store(r)
		if r.Due || m.DB.NeedsTidy() || m.DB.NeedsSeparating() {
			wakeup.Signal(m.wakeReclaimer)
		}
		if err := clock.Sleep(m.ctx, n.Clock, meterInterval); err != nil {
			return err
		}
		if first {
			// The first sweep signals before or after the first measurement, as the goroutines happen to start.
			// A second measurement in both cases lets the simulator repeat a run.
			continue
		}
		if r.Pinned > 0 || r.Removing || m.reclaiming.Load() {
			continue // these change without a signal
		}
		select {
		case <-m.DB.Changed():
		case <-m.wakeMeter:
		case <-m.ctx.Done():
			return nil
		}
	}
}

// urgency returns the fraction of its pauses that work for disk space skips now.
func (m maintenance) urgency() float64 { return m.node.Space.Verdict().Urgency }

// shorten returns what the urgency leaves of a pause.
func (m maintenance) shorten(pause time.Duration) time.Duration {
	return time.Duration(float64(pause) * (1 - m.urgency()))
}

// reclaim runs the merges that are due, and then pauses.
func (m maintenance) reclaim() error {
	n := m.node
	if n.Damaged() {
		return nil
	}
	started, swept := n.now(), m.KV.DeletedRevision()
	err := m.runMerges()
	if errors.Is(err, store.ErrNoRoom) {
		return m.awaitRoom(swept)
	}
	m.noRoomPause = 0
	ended := n.now()
	pause := m.budget.spend(started, ended)
	// The urgency may rise during the pause.
	for err == nil && n.now()-ended < m.shorten(pause) {
		err = clock.Sleep(m.ctx, n.Clock, meterInterval)
	}
	return err
}

// runMerges frees garbage, and then runs the merges that make reads cheaper.
func (m maintenance) runMerges() error {
	m.reclaiming.Store(true)
	defer wakeup.Signal(m.wakeMeter)
	defer m.reclaiming.Store(false)
	// The wake-up may be from before the last merges, so the store is measured again.
	space, err := m.KV.Space()
	if err == nil && space.Due {
		err = m.KV.Reclaim(m.ctx)
	}
	m.noteRoom(&m.reclaimNeeds, err)
	if err == nil {
		err = m.DB.Tidy(m.ctx)
	}
	if err != nil || !m.DB.NeedsSeparating() {
		return err
	}
	work := m.node.Writers.UrgentWork(throttle.Maintenance, m.urgency)
	return m.DB.SeparateStep(m.ctx, func() { work.Pause(m.ctx) })
}

// Debt returns the backlog of the current store. A closed store has none.
func (n *Node) Debt() store.Debt {
	h, err := n.Hold()
	if err != nil {
		return store.Debt{}
	}
	defer h.Release()
	d := h.DB.Debt()
	d.RemovalUrgency = n.Space.Verdict().Urgency
	if h.reclaiming.Load() { // its merges wait for Pebble's own, so all of them speed up
		d.MergeUrgency = d.RemovalUrgency
	}
	return d
}

// MayPin returns how many bytes of garbage a background reader may pin before it must open a new view.
func (n *Node) MayPin() int64 {
	if n.SpareDiskBytes() < 0 {
		return 0
	}
	return n.current.Load().garbage.Load().MayPin()
}
