package node

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
)

// applier is the state of the goroutine that applies committed entries to the state machine.
type applier struct {
	node  *Node
	queue mailbox[replica.Work]
	busy  atomic.Int64 // nanoseconds spent applying since the start

	pause      chan pauseRequest // requests to pause, from those who must write to the store alone
	lastIndex  ident.Index       // last entry that was passed to the applier; read by the caller of park
	discarding atomic.Bool       // the store is damaged, so entries are dropped instead of applied
}

func (a *applier) init(applied ident.Index) {
	a.queue = newMailbox[replica.Work]()
	a.pause = make(chan pauseRequest)
	a.lastIndex = applied
}

// run applies committed entries until the node stops. After each batch, deliver tells the features, the
// watchers and then the waiting callers.
func (a *applier) run() {
	n := a.node
	var work []replica.Work
	var marked time.Duration
	term := n.applied.Load().Position.Term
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
		if n.SlowApply > 0 && took > n.SlowApply {
			n.Metrics.slowApplies.Inc()
			n.Logger.Warn("apply request took too long", zap.Duration("took", took), zap.Duration("expected-duration", n.SlowApply),
				zap.Uint64("up-to-index", uint64(applied.Position.Index)), zap.Int64("revision", int64(applied.Revision)))
		}
		n.applied.Store(&applied)
		n.peers.checkChanged()
		n.Metrics.applied(applied)
		n.Metrics.leases(p.LeaseCounts())
		n.notifyAlarms()
		n.notifyFollowing()
		n.Observer.Applied(p)
		for _, onApplied := range n.OnApplied {
			onApplied(p)
		}
		n.hub.Publish(p.Changes())
		n.queue.deliver(p.Replies())
		n.current.Load().wakeMaintenance()
		if applied.Position.Term != term {
			// A command that was proposed in an earlier term and has not arrived by now never will. Propose it again.
			term = applied.Position.Term
			if n.queue.retryBeforeTerm(term) > 0 {
				n.loop.signal()
			}
		}
	}
	var parked *pauseRequest
	for {
		work = a.queue.take(work)
		if len(work) > 0 {
			started := n.now()
			marked = started
			if !a.discarding.Load() {
				n.Writers.Begin()
				if n.BeforeApply != nil {
					n.BeforeApply()
				}
				a.readAhead(work)
				err := n.Replica.ApplyWork(work, machine.Local{Boot: n.Boot, PrevKV: n.hub.WantsPrevKV()}, deliver)
				n.Writers.End()
				if err != nil {
					n.Fail(err)
					return
				}
			}
			a.lastIndex = replica.Last(work)
			mark()
			n.Metrics.Commit.Observe((marked - started).Seconds())
			n.loop.put(work...)
			continue
		}
		if parked != nil {
			if !a.waitForResume(*parked) {
				return
			}
			parked = nil
		}
		select {
		case <-n.stop:
			return
		case <-n.failed:
			return
		case <-a.queue.wake:
		case p := <-a.pause:
			parked = &p // parked when the work that was passed before is done
		}
	}
}
