package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/space"
	"holdfast/internal/cluster/tenancy"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// JobsConfig is what the jobs need from their member.
type JobsConfig struct {
	Clock   clock.Clock
	Logger  *zap.Logger
	Writers *throttle.Writers // the jobs pause while writers wait

	SweepPause time.Duration // between two steps of a sweep; 0 means defaultSweepPause
	// Sweeping is called when a sweep begins. The function that it returns is called when the sweep ends. May be nil.
	Sweeping func() func()

	Space      func() space.Verdict
	CheckSpace func()      // has the verdict's facts measured again
	Damaged    func() bool // the store must not be read
	// PauseApplier returns when the caller is the only one that writes to the store.
	PauseApplier func() (resume func(), err error)
	// Supervise calls run, and stops the member if that fails or panics.
	Supervise func(name string, run func() error)
}

// Jobs is the background work on one store. Any goroutine may call its methods, except Applied.
type Jobs struct {
	c       JobsConfig
	ctx     context.Context // see NewJobs
	db      *store.DB
	kv      *mvcc.Store
	machine *machine.Machine
	tenants *tenancy.Ledger

	wakeSweeper, wakeMeter, wakeReclaimer, wakeIndexer chan struct{}

	turn      chan struct{}  // holds a token while a sweep or a purge deletes or rewrites versions
	compacted ident.Revision // when the sweeper was last woken; belongs to the applier
	swept     atomic.Pointer[sweepProgress]

	garbage    atomic.Pointer[space.Garbage] // the space meter's last result
	reclaiming atomic.Bool                   // the reclaimer is at work
	budget     timeBudget                    // only the reclaimer uses it

	// The free disk space for which the sweeper and the reclaimer wait, or 0; see noroom.go.
	sweepNeeds, reclaimNeeds atomic.Uint64
	noRoomPause              time.Duration // only the reclaimer uses it
}

// defaultSweepPause is the pause between two steps of a sweep if --compaction-sleep-interval is 0.
const defaultSweepPause = 10 * time.Millisecond

// NewJobs returns the jobs for the store of j. ctx must end with store.ErrReplaced when the store is replaced, and with
// ErrStopped when the node stops.
func NewJobs(ctx context.Context, c JobsConfig, m *machine.Machine, tenants *tenancy.Ledger) *Jobs {
	token := func() chan struct{} { return make(chan struct{}, 1) }
	j := &Jobs{
		c: c, ctx: ctx, db: m.DB(), kv: m.KV(), machine: m, tenants: tenants, turn: token(),
		wakeSweeper: token(), wakeMeter: token(), wakeReclaimer: token(), wakeIndexer: token(),
	}
	j.garbage.Store(new(space.Garbage))
	j.compacted = j.kv.Compacted()
	j.swept.Store(&sweepProgress{next: make(chan struct{})})
	wakeup.Signal(j.wakeSweeper) // an earlier compaction may be unfinished
	wakeup.Signal(j.wakeMeter)
	return j
}

// Run runs the jobs until the context of the store ends. The caller keeps the store open until then.
func (j *Jobs) Run() {
	var jobs sync.WaitGroup
	jobs.Go(func() { j.repeat("sweeper", "delete compacted versions", j.wakeSweeper, j.sweep) })
	jobs.Go(func() { j.repeat("space meter", "measure the garbage of the store", j.wakeMeter, j.watchSpace) })
	jobs.Go(func() { j.repeat("reclaimer", "free the space of compacted versions", j.wakeReclaimer, j.reclaim) })
	jobs.Go(func() { j.repeat("indexer", "read all keys for their index", j.wakeIndexer, j.index) })
	once := make(chan struct{}, 1)
	wakeup.Signal(once)
	jobs.Go(func() { j.repeat("key counter", "count the sizes of the keys", once, j.countKeys) })
	jobs.Go(func() {
		j.repeat("tenant counter", "count the sizes of tenants", j.tenants.Uncounted(), j.countTenants)
	})
	<-j.ctx.Done()
	jobs.Wait()
}

// repeat runs a job after each wake-up. A failure of the job stops the member.
func (j *Jobs) repeat(name, doing string, wake <-chan struct{}, job func() error) {
	j.c.Supervise(name, func() error {
		for {
			select {
			case <-j.ctx.Done():
				return nil
			case <-wake:
			}
			if err := job(); err != nil && j.ctx.Err() == nil {
				return fmt.Errorf("%s: %w", doing, err)
			}
		}
	})
}

// Applied wakes the jobs that have work after a batch. The applier calls it with every batch.
func (j *Jobs) Applied() {
	if compacted := j.kv.Compacted(); compacted > j.compacted {
		j.compacted = compacted
		wakeup.Signal(j.wakeSweeper)
	}
	if j.kv.NeedsIndexing() {
		wakeup.Signal(j.wakeIndexer)
	}
}

// inTurn calls do while no other sweep or purge deletes or rewrites versions.
func (j *Jobs) inTurn(ctx context.Context, do func() error) error {
	select {
	case j.turn <- struct{}{}:
		defer func() { <-j.turn }()
		return do()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// sweepProgress says how far the sweeper has come.
type sweepProgress struct {
	revision ident.Revision // everything up to here is deleted
	next     chan struct{}  // closed when there is a newer sweepProgress
}

// sweep deletes everything that compactions up to now have made invisible.
func (j *Jobs) sweep() error {
	if j.c.Damaged() {
		return nil // the store that replaces this one has its own sweeper
	}
	if j.c.Sweeping != nil && j.kv.Compacted() > 0 { // a new member has nothing to delete
		defer j.c.Sweeping()()
	}
	started, goal := j.c.Clock.Now(), j.kv.Compacted()
	if err := j.inTurn(j.ctx, j.deleteVersions); err != nil {
		return err
	}
	// The rest stays until the archive, the continuous backup, has copied it.
	swept, before := min(goal, j.kv.DeletedRevision()), j.swept.Load()
	j.swept.Store(&sweepProgress{max(swept, before.revision), make(chan struct{})})
	close(before.next)
	wakeup.Signal(j.wakeMeter)
	if goal > before.revision && swept == goal {
		j.c.Logger.Info("finished scheduled compaction",
			zap.Int64("compact-revision", int64(goal)), zap.Duration("took", j.c.Clock.Now()-started))
	}
	return nil
}

// deleteVersions deletes the invisible versions, either all at once or in small steps with pauses.
func (j *Jobs) deleteVersions() error {
	work := j.c.Writers.UrgentWork(throttle.Maintenance, j.urgency)
	rest := func() { work.Pause(j.ctx) }
	// Rewrite and Prune may do all of the work, a part or nothing. CompactStep does the rest.
	_, err := j.kv.Rewrite(rest, j.c.PauseApplier)
	if err == nil {
		_, err = j.kv.Prune(j.ctx, rest)
	}
	if errors.Is(err, mvcc.ErrNotPruned) && j.ctx.Err() == nil {
		j.c.Logger.Warn("compacted versions are deleted one by one", zap.Error(err))
		err = nil
	}
	for err == nil {
		work.Begin()
		done := false
		if err = j.dropNames(); err != nil { // first, because the step may wait for the room that they take
			return err
		}
		if err = j.kv.MakeRoom(j.ctx); err == nil {
			done, err = j.kv.CompactStep(rest)
		}
		j.noteRoom(&j.sweepNeeds, err)
		switch {
		case errors.Is(err, store.ErrNoRoom):
			err = clock.Sleep(j.ctx, j.c.Clock, minNoRoomPause)
		case err != nil:
		case done:
			return cmp.Or(j.dropNames(), j.kv.MeasureDropped())
		default:
			err = clock.Sleep(j.ctx, j.c.Clock, j.shorten(cmp.Or(j.c.SweepPause, defaultSweepPause)))
		}
	}
	return err
}

// AwaitSwept returns when everything that the compaction at revision made invisible is deleted. The errors are that of
// ctx, and the cause of the end of the store's context.
func (j *Jobs) AwaitSwept(ctx context.Context, revision ident.Revision) error {
	for {
		swept := j.swept.Load()
		if revision <= swept.revision {
			return nil
		}
		select {
		case <-swept.next:
		case <-ctx.Done():
			return ctx.Err()
		case <-j.ctx.Done():
			return context.Cause(j.ctx)
		}
	}
}

// ResumeSweep wakes the sweeper if a reader has kept it from deleting all compacted versions.
func (j *Jobs) ResumeSweep() {
	if j.swept.Load().revision < j.kv.Compacted() {
		wakeup.Signal(j.wakeSweeper)
	}
}

// countKeys counts the sizes of the keys unless the store has them. Too little is set aside for deletions meanwhile, so
// it hurries if the disk is short of space.
func (j *Jobs) countKeys() error {
	if j.machine.KeyCount().Counted || j.c.Damaged() {
		return nil // the store that replaces a damaged one is counted
	}
	defer j.c.CheckSpace()
	work := j.c.Writers.UrgentWork(throttle.Maintenance, j.urgency)
	return j.machine.CountKeys(func() error {
		work.Pause(j.ctx)
		return j.ctx.Err()
	})
}

// countTenants counts the sizes of the tenants that are new to this store.
func (j *Jobs) countTenants() error {
	if j.c.Damaged() {
		return nil // the store that replaces a damaged one is counted
	}
	work := j.c.Writers.Work(throttle.Maintenance)
	return j.tenants.Count(j.ctx, func() { work.Pause(j.ctx) })
}

// index fills the index of keys, with pauses while writers wait. The applier creates that index when its searches
// for old versions become too expensive.
func (j *Jobs) index() error {
	if !j.kv.NeedsIndexing() {
		return nil
	}
	started, work := j.c.Clock.Now(), j.c.Writers.Work(throttle.Maintenance)
	keys, bytes, err := j.kv.IndexKeys(func() error {
		work.Pause(j.ctx)
		return j.ctx.Err()
	})
	if err == nil && keys > 0 {
		j.c.Logger.Info("built the key index",
			zap.Int64("keys", keys), zap.Int64("bytes", bytes), zap.Duration("took", j.c.Clock.Now()-started))
	}
	return err
}
