package proposal

import (
	"context"
	"time"

	"holdfast/internal/cluster/admission"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/state/machine"
)

// A client's write gets its turn from admission.Queue before it joins the list from which entries are packed. While it
// waits for that, it is an undecided proposal like any other: it counts against the bounds of the proposal queue, it
// times out, and it is answered when the node stops.

// noticeableDelay is the wait for a turn from which a client is reported as delayed.
const noticeableDelay = 500 * time.Millisecond

// Admit moves the writes whose turn has come to the list from which entries are packed.
func (q *Queue) Admit() {
	if q.WaitingForTurn() > 0 {
		q.admitAfter(nil)
	}
}

// admitAfter is admit for a caller that may have a finished count. It reports whether any write has got its turn.
func (q *Queue) admitAfter(count *admission.Count[*Proposal]) (admitted bool) {
	var gone, withoutSpace []*Proposal
	noSpace := q.c.NoSpace() // it takes other locks
	q.mu.Lock()
	now := q.c.Now()
	giveTurn := func(p *Proposal) {
		admitted = true
		switch {
		case p.clientGone():
			gone = append(gone, q.withdraw(p))
		case noSpace && !p.allowed && p.Command.Demand.Growth > 0:
			// Space has run out while the write waited. The waiting writes of a flood can be larger than the whole
			// allowance, so they must ask for it like new ones.
			withoutSpace = append(withoutSpace, q.withdraw(p))
		default:
			// A write that has waited long must not time out just after it has entered the log: its work would be
			// wasted, and would no longer count as backlog. Without progress the deadline stays, so a cluster without
			// a majority answers in the usual time.
			p.deadline += max(0, q.mu.lastReply-p.started)
			q.makePackable(p)
		}
	}
	if count != nil {
		if t := q.mu.turns.Counted(count, now); t != nil {
			giveTurn(t.Owner)
		}
	}
	for t := q.mu.turns.Next(now); t != nil; t = q.mu.turns.Next(now) {
		giveTurn(t.Owner)
	}
	q.wakeCounter()
	q.mu.Unlock()
	q.failAll(gone, context.Canceled)
	if len(withoutSpace) > 0 {
		go q.c.AskAllowance(withoutSpace) // it reads the store, and the loop must not block
	}
	return admitted
}

// Readmit takes back a write that AskAllowance was given. refusal is the allowance's answer. A write that it has
// accepted waits for a turn again, with its old deadline. It has not been in the log, so it is not applied twice.
func (q *Queue) Readmit(p *Proposal, refusal error) {
	if refusal == nil {
		p.allowed, p.started = true, q.c.Now()
		_, refusal = q.add(p)
	}
	if refusal != nil {
		q.failAll([]*Proposal{p}, refusal)
	}
}

// RunCounter counts the ranges of waiting writes until stop is closed. scan reads the store, which neither the loop nor
// the goroutine of a connection may wait for. While it is slow, those writes still get their turns as costly ones.
// admitted is called when a write has got its turn.
func (q *Queue) RunCounter(stop <-chan struct{}, scan admission.ScanSize, admitted func()) {
	for {
		select {
		case <-stop:
			return
		case <-q.countWanted:
		}
		q.mu.Lock()
		count := q.mu.turns.NextCount()
		q.mu.Unlock()
		if count == nil {
			continue
		}
		count.Run(scan)
		if q.admitAfter(count) { // it wakes the counter again if there is more to count
			admitted()
		}
	}
}

// wakeCounter wakes the counter if it has work. The caller holds the lock.
func (q *Queue) wakeCounter() {
	if q.mu.turns.WantsCount() {
		wakeup.Signal(q.countWanted)
	}
}

// withdraw removes a write that has just got its turn. No list refers to it yet, so it may be reused or added again.
// The caller holds the lock.
func (q *Queue) withdraw(p *Proposal) *Proposal {
	p.waits = false // makePackable has not counted it
	q.forget(p)
	return p
}

// clientGone reports whether the client of a write has gone. A caller of Wait removes its proposal by itself.
func (p *Proposal) clientGone() bool {
	if p.caller != nil {
		return p.caller.Canceled()
	}
	client := p.Command.Demand.Client
	return client != nil && client.Err() != nil
}

// TickTurns drops the writes whose clients have gone while they waited for a turn, and reports a delayed client.
func (q *Queue) TickTurns(now time.Duration) {
	if q.WaitingForTurn() > 0 {
		q.failIf(context.Canceled, func(p *Proposal) bool { return p.turn.Waits() && p.clientGone() })
	}
	q.mu.Lock()
	q.mu.turns.Observe(q.c.Load())
	q.mu.turns.Tick(now)
	t := q.mu.turns.Heaviest()
	// While no write is applied, the delay is not the fault of a client.
	if t == nil || q.mu.lastReply-t.Owner.started < noticeableDelay {
		q.mu.Unlock()
		return
	}
	// The report writes to the log, so it runs without the lock. The proposal may be reused by then, so this is a copy.
	c := t.Owner.Command
	q.mu.Unlock()
	q.c.Limited(Delayed, c.User, c.Demand)
}

// WaitingForTurn returns the number of writes that wait for their turn.
func (q *Queue) WaitingForTurn() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	count, _ := q.mu.turns.Waiting()
	return count
}

// makeRoom removes the newest writes of heavier connections until p fits into the queue, and returns them. They have
// not had their turn, so they are certainly not in the log. The caller holds the lock.
func (q *Queue) makeRoom(p *Proposal) (evicted []*Proposal, fits bool) {
	maxCount, maxBytes := q.c.MaxCount, q.c.MaxBytes
	if IsPriority(&p.Command) {
		maxCount += maxCount/priorityShare + 1
		maxBytes += maxBytes / priorityShare
	}
	for len(q.mu.pending)-q.mu.renewals >= maxCount || q.mu.bytes >= maxBytes {
		t := q.mu.turns.Victim(p.Command.Demand, len(p.Command.Payload))
		if t == nil {
			return evicted, false
		}
		evicted = append(evicted, q.remove(t.Owner.Command.Origin.Sequence))
	}
	return evicted, true
}

type lateKey struct{}

// WithLateReply returns a context for Wait. If a client's write is applied after that context has ended, late gets
// the reply. It must not block.
func WithLateReply(ctx context.Context, late func(machine.Reply)) context.Context {
	return context.WithValue(ctx, lateKey{}, late)
}

// goneCaller takes the place of a caller of Wait that has left.
type goneCaller struct{ ctx context.Context }

// OnResult drops the result, unless the caller has used WithLateReply.
func (c goneCaller) OnResult(reply machine.Reply, _ error, _ bool) {
	if late, wanted := c.ctx.Value(lateKey{}).(func(machine.Reply)); wanted {
		late(reply)
	}
}

// Canceled keeps the command from being proposed again (node.N1).
func (goneCaller) Canceled() bool { return true }
