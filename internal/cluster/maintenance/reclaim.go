package maintenance

import (
	"errors"
	"time"

	"holdfast/internal/cluster/space"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/storage/store"
)

// The space meter measures the garbage of the store, for the rule in package space. The reclaimer runs the
// merges that Pebble would not run by itself. They are two goroutines, so that the urgency also rises during a long
// merge.

// MeterInterval is the least time between two measurements.
const MeterInterval = 250 * time.Millisecond

// watchSpace measures the store whenever it has changed, and wakes the reclaimer if it has work. An idle store costs
// nothing. It returns when the store is closed or has failed.
func (j *Jobs) watchSpace() error {
	for first := true; ; first = false {
		// One measurement answers all signals so far. A change during it signals again.
		wakeup.Clear(j.db.Changed())
		wakeup.Clear(j.wakeMeter)
		used, err := j.kv.Space()
		if err != nil {
			return err
		}
		r := j.garbage.Load().Next(used, int64(j.db.LevelBytes()), j.c.Clock.Now())
		j.garbage.Store(r)
		if r.Due || j.db.NeedsTidy() || j.db.NeedsSeparating() || j.db.NeedsLevel0Merge() {
			wakeup.Signal(j.wakeReclaimer)
		}
		if err := clock.Sleep(j.ctx, j.c.Clock, MeterInterval); err != nil {
			return err
		}
		if first {
			// The first sweep signals before or after the first measurement, as the goroutines happen to start.
			// A second measurement in both cases lets the simulator repeat a run.
			continue
		}
		if r.Pinned > 0 || r.Removing || j.reclaiming.Load() {
			continue // these change without a signal
		}
		select {
		case <-j.db.Changed():
		case <-j.wakeMeter:
		case <-j.ctx.Done():
			return nil
		}
	}
}

// urgency returns the fraction of its pauses that work for disk space skips now.
func (j *Jobs) urgency() float64 { return j.c.Space().Urgency }

// shorten returns what the urgency leaves of a pause.
func (j *Jobs) shorten(pause time.Duration) time.Duration {
	return time.Duration(float64(pause) * (1 - j.urgency()))
}

// reclaim runs the merges that are due, and then pauses.
func (j *Jobs) reclaim() error {
	if j.c.Damaged() {
		return nil
	}
	started, swept := j.c.Clock.Now(), j.kv.DeletedRevision()
	err := j.runMerges()
	if errors.Is(err, store.ErrNoRoom) {
		return j.awaitRoom(swept)
	}
	j.noRoomPause = 0
	ended := j.c.Clock.Now()
	pause := j.budget.spend(started, ended)
	// The urgency may rise during the pause.
	for err == nil && j.c.Clock.Now()-ended < j.shorten(pause) {
		err = clock.Sleep(j.ctx, j.c.Clock, MeterInterval)
	}
	return err
}

// runMerges frees garbage, and then runs the merges that keep later ones small or make reads cheaper.
func (j *Jobs) runMerges() error {
	j.reclaiming.Store(true)
	defer wakeup.Signal(j.wakeMeter)
	defer j.reclaiming.Store(false)
	// The wake-up may be from before the last merges, so the store is measured again.
	used, err := j.kv.Space()
	if err == nil && used.Due {
		err = j.kv.Reclaim(j.ctx)
	}
	j.noteRoom(&j.reclaimNeeds, err)
	if err == nil {
		err = j.db.MergeLevel0(j.ctx)
	}
	if err == nil {
		err = j.db.Tidy(j.ctx)
	}
	if err != nil || !j.db.NeedsSeparating() {
		return err
	}
	work := j.c.Writers.UrgentWork(throttle.Maintenance, j.urgency)
	return j.db.SeparateStep(j.ctx, func() { work.Pause(j.ctx) })
}

// Debt returns the backlog of the store. The caller keeps the store open.
func (j *Jobs) Debt() store.Debt {
	d := j.db.Debt()
	d.RemovalUrgency = j.urgency()
	if j.reclaiming.Load() { // its merges wait for Pebble's own, so all of them speed up
		d.MergeUrgency = d.RemovalUrgency
	}
	return d
}

// Garbage returns the space meter's last result.
func (j *Jobs) Garbage() *space.Garbage { return j.garbage.Load() }

// Measure wakes the space meter.
func (j *Jobs) Measure() { wakeup.Signal(j.wakeMeter) }
