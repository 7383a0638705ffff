package node

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/admission"
	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/mailbox"
	"holdfast/internal/state/machine"
)

// longCommand is the time after which the progress of a command postpones the timeouts of requests.
const longCommand = time.Second

// applier is the state of the goroutine that applies committed entries to the state machine.
type applier struct {
	node  *Node
	queue mailbox.Mailbox[replica.Work]
	busy  atomic.Int64  // nanoseconds spent applying since the start
	bytes atomic.Int64  // of all entries that were put into queue
	steps atomic.Uint64 // grows while a large command makes progress
	// queuedAt is the node's time when committed entries were last put into queue.
	queuedAt atomic.Int64
	// patientUntil is the node's time before which no request times out, because a very large command makes progress.
	patientUntil atomic.Int64

	pause      chan pauseRequest // requests to pause, from those who must write to the store alone
	lastIndex  ident.Index       // last entry that was passed to the applier; read by the caller of park
	discarding atomic.Bool       // the store is damaged, so entries are dropped instead of applied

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
	n := a.node
	var work []replica.Work
	var marked time.Duration
	term := n.applied.Load().Position.Term
	// mark adds the time since its last call to the applier's busy time, and
	// returns it.
	mark := func() (since time.Duration) {
		now := n.now()
		since, marked = now-marked, now
		a.busy.Add(int64(since))
		return since
	}
	deliver := func(p *machine.Pending) {
		took := mark()
		applied := p.Applied()
		if applied.Revision != n.applied.Load().Revision || len(p.Replies()) > 0 {
			n.Writers.Served()
		}
		if n.Settings.WarningApplyDuration > 0 && took > n.Settings.WarningApplyDuration {
			n.metrics.slowApplies.Inc()
			n.Logger.Warn("apply request took too long", zap.Duration("took", took), zap.Duration("expected-duration", n.Settings.WarningApplyDuration),
				zap.Uint64("up-to-index", uint64(applied.Position.Index)), zap.Int64("revision", int64(applied.Revision)))
		}
		n.applied.Store(&applied)
		n.Space.noteKeys()
		n.Peers.checkChanged()
		n.metrics.applied(applied)
		n.metrics.leases(p.LeaseCounts())
		a.notifyChanges()
		n.Checker.Applied(p)
		for _, onApplied := range n.OnApplied {
			onApplied(p)
		}
		n.hub.Publish(p.Changes())
		n.queue.Deliver(p.Replies())
		if n.queue.WaitingForTurn() > 0 {
			n.loop.Signal() // the backlog has become shorter
		}
		n.current.Load().jobs.Applied()
		if applied.Position.Term != term {
			// A command that was proposed in an earlier term and has not arrived by now never will. Propose it again.
			term = applied.Position.Term
			if n.queue.RetryBeforeTerm(term) > 0 {
				n.loop.Signal()
			}
		}
	}
	progress := func() {
		a.steps.Add(1)
		// Short commands do not count. A steady series of them would keep a lost request from timing out.
		if now := n.now(); now-marked >= longCommand {
			a.patientUntil.Store(int64(now + n.requestTimeout()))
		}
	}
	local := machine.Local{Boot: n.Boot, Progress: progress, Stopwatch: func() int64 { return int64(n.now()) }}
	var parked *pauseRequest
	for {
		work = a.queue.Take(work)
		if len(work) > 0 {
			started := n.now()
			marked = started
			n.queue.SetCommitted(time.Duration(a.queuedAt.Load()))
			if !a.discarding.Load() {
				n.Writers.Begin()
				if n.BeforeApply != nil {
					n.BeforeApply()
				}
				a.readAhead(work)
				n.Space.countSmallWrites(work)
				local.PrevKV = n.hub.WantsPrevKV()
				before := n.applied.Load().Position
				err := n.Replica.ApplyWork(work, local, deliver)
				if err == nil {
					err = a.recordTerms(before, work)
				}
				n.Writers.End()
				if err != nil {
					return err
				}
			}
			a.lastIndex = replica.Last(work)
			mark()
			n.metrics.commit.Observe((marked - started).Seconds())
			n.loop.Put(work...)
			continue
		}
		if parked != nil {
			close(parked.parked)
			if !await(n, parked.resume) {
				return nil // the caller of park may still be at work, and relies on being the only one that writes to the store
			}
			parked = nil
		}
		select {
		case <-n.stop:
			return nil
		case <-a.queue.Wake():
		case p := <-a.pause:
			parked = &p // parked when the work that was passed before is done
		}
	}
}

// notifyChanges tells the Checker if the set of alarms has changed, and wakes AwaitAlarm and AwaitFollowing.
func (a *applier) notifyChanges() {
	n := a.node
	if alarms := n.Replica.Machine().Alarms(); !sameSlice(alarms, a.alarms) {
		a.alarms = alarms
		n.Space.noteAlarms()
		n.Checker.Alarms(alarms)
		n.stateChanged.notify()
	}
	if following := n.Following(); following != a.following {
		a.following = following
		n.stateChanged.notify()
	}
}

// sameSlice compares by address and not by content, which is cheap enough for every batch. The machine makes a new
// slice for each change of the alarms or the members.
func sameSlice[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }
