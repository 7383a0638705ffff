package node

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/admission"
	"holdfast/internal/cluster/proposal"
	"holdfast/internal/cluster/replica"
	"holdfast/internal/cluster/watch"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/mailbox"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/state/machine"
)

// longCommand is the time after which the progress of a command postpones the timeouts of requests.
const longCommand = time.Second

// applier is the state of the goroutine that applies committed entries to the state machine.
type applier struct {
	*env
	shared  *published
	replica *replica.Replica
	writers *throttle.Writers
	trust   *TrustState

	// These learn of each batch.
	space     *Space
	peers     *Peers
	checker   Checker
	onApplied []func(*machine.Pending)
	hub       *watch.Hub
	proposals *proposal.Queue
	loop      *loopInput

	beforeApply func() // see Config.BeforeApply

	queue mailbox.Mailbox[replica.Work]
	busy  atomic.Int64  // nanoseconds spent applying since the start
	bytes atomic.Int64  // of all entries that were put into queue
	steps atomic.Uint64 // grows while a large command makes progress
	// queuedAt is the node's time when committed entries were last put into queue.
	queuedAt atomic.Int64
	// patientUntil is the node's time before which no request times out, because a very large command makes progress.
	patientUntil atomic.Int64

	pause     chan pauseRequest // requests to pause, from those who must write to the store alone
	lastIndex ident.Index       // last entry that was passed to the applier; read by the caller of park

	// The state at the last notifyChanges. The writer owns it while the applier is parked.
	alarms    []machine.Alarm
	following *machine.Following
}

// load returns what the writes of all members have caused here since the start.
func (a *applier) load() admission.Load {
	return admission.Load{Bytes: a.bytes.Load(), Busy: time.Duration(a.busy.Load())}
}

// run applies committed entries until the node stops, and pauses on request when its queue is empty. After
// each batch, deliver publishes the new state and then notifies the Checker, the features, watchers and, last,
// the callers that wait for replies.
func (a *applier) run() error {
	var work []replica.Work
	var marked time.Duration
	term := a.shared.applied.Load().Position.Term
	// mark adds the time since its last call to the applier's busy time, and
	// returns it.
	mark := func() (since time.Duration) {
		now := a.now()
		since, marked = now-marked, now
		a.busy.Add(int64(since))
		return since
	}
	deliver := func(p *machine.Pending) {
		took := mark()
		applied := p.Applied()
		if applied.Revision != a.shared.applied.Load().Revision || len(p.Replies()) > 0 {
			a.writers.Served()
		}
		if a.settings.WarningApplyDuration > 0 && took > a.settings.WarningApplyDuration {
			a.metrics.slowApplies.Inc()
			a.logger.Warn("apply request took too long", zap.Duration("took", took),
				zap.Duration("expected-duration", a.settings.WarningApplyDuration),
				zap.Uint64("up-to-index", uint64(applied.Position.Index)), zap.Int64("revision", int64(applied.Revision)))
		}
		a.shared.Tenants().Applied() // first, so that a linearizable read finds the counters of this batch
		a.shared.applied.Store(&applied)
		a.space.noteKeys()
		a.peers.checkChanged()
		a.metrics.applied(applied)
		a.metrics.leases(p.LeaseCounts())
		a.notifyChanges()
		a.checker.Applied(p)
		for _, onApplied := range a.onApplied {
			onApplied(p)
		}
		a.hub.Publish(p.Changes())
		a.proposals.Deliver(p.Replies())
		if a.proposals.WaitingForTurn() > 0 {
			a.loop.signal() // the backlog has become shorter
		}
		a.shared.current.Load().jobs.Applied()
		if applied.Position.Term != term {
			// A command that was proposed in an earlier term and has not arrived by now never will. Propose it again.
			term = applied.Position.Term
			if a.proposals.RetryBeforeTerm(term) > 0 {
				a.loop.signal()
			}
		}
	}
	progress := func() {
		a.steps.Add(1)
		// Short commands do not count. A steady series of them would keep a lost request from timing out.
		if now := a.now(); now-marked >= longCommand {
			a.patientUntil.Store(int64(now + a.requestTimeout()))
		}
	}
	stopwatch := func() int64 { return int64(a.now()) }
	var parked *pauseRequest
	for {
		work = a.queue.Take(work)
		if len(work) > 0 {
			started := a.now()
			marked = started
			a.proposals.SetCommitted(time.Duration(a.queuedAt.Load()))
			if !a.trust.damaged() {
				a.writers.Begin()
				if a.beforeApply != nil {
					a.beforeApply()
				}
				a.readAhead(work)
				a.space.countSmallWrites(work)
				// The meter refers to the store. If it outlived this work, a replaced store would stay in memory.
				local := machine.Local{
					Boot: a.boot, Progress: progress, Stopwatch: stopwatch,
					PrevKV: a.hub.WantsPrevKV(), Meter: a.shared.Tenants(),
				}
				before := a.shared.applied.Load().Position
				err := a.replica.ApplyWork(work, local, deliver)
				if err == nil {
					err = a.recordTerms(before, work)
				}
				a.writers.End()
				if err != nil {
					return err
				}
			}
			a.lastIndex = replica.Last(work)
			mark()
			a.metrics.commit.Observe((marked - started).Seconds())
			a.loop.finished.Put(work...)
			continue
		}
		if parked != nil {
			close(parked.parked)
			if !await(a.stop, parked.resume) {
				return nil // the caller of park may still be at work, and relies on being the only one that writes to the store
			}
			parked = nil
		}
		select {
		case <-a.stop:
			return nil
		case <-a.queue.Wake():
		case p := <-a.pause:
			parked = &p // parked when the work that was passed before is done
		}
	}
}

// notifyChanges tells the Checker if the set of alarms has changed, and wakes AwaitAlarm and AwaitState.
func (a *applier) notifyChanges() {
	if alarms := a.replica.Machine().Alarms(); !sameSlice(alarms, a.alarms) {
		a.alarms = alarms
		a.space.noteAlarms()
		a.checker.Alarms(alarms)
		a.shared.stateChanged.notify()
	}
	if following := a.replica.Machine().Following(); following != a.following {
		a.following = following
		a.shared.stateChanged.notify()
	}
}

// sameSlice compares by address and not by content, which is cheap enough for every batch. The machine makes a new
// slice for each change of the alarms or the members.
func sameSlice[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

// extraTime returns how much longer requests may wait after their timeout. It is positive if a very large command has
// made progress within the last requestTimeout. That command's caller and those behind it will get their answers.
func (a *applier) extraTime() time.Duration {
	return time.Duration(a.patientUntil.Load()) - a.now()
}
