package node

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

// admit moves the writes whose turn has come to the list from which entries are packed.
func (q *proposalQueue) admit() {
	if q.waitingForTurn() > 0 {
		q.admitAfter(nil)
	}
}

// admitAfter is admit for a caller that may have a finished count. It reports whether any write has got its turn.
func (q *proposalQueue) admitAfter(count *admission.Count[*proposal]) (admitted bool) {
	var gone, withoutSpace []*proposal
	noSpace := q.noSpace() // it takes other locks
	q.mu.Lock()
	now := q.now()
	giveTurn := func(p *proposal) {
		admitted = true
		switch {
		case p.clientGone():
			gone = append(gone, q.withdraw(p))
		case noSpace && !p.allowed && p.command.Demand.Growth > 0:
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
		go q.askAllowance(withoutSpace) // it reads the store, and the loop must not block
	}
	return admitted
}

// runCounter is the goroutine that counts the ranges of waiting writes. It reads the store, which neither the loop nor
// the goroutine of a connection may wait for. While it is slow, those writes still get their turns as costly ones.
func runCounter(n *Node) {
	for q := n.queue; await(n, q.countWanted); {
		q.mu.Lock()
		count := q.mu.turns.NextCount()
		q.mu.Unlock()
		if count == nil {
			continue
		}
		count.Run(n.KV().ScanSize)
		if q.admitAfter(count) { // it wakes the counter again if there is more to count
			n.loop.Signal()
		}
	}
}

// wakeCounter wakes the counter if it has work. The caller holds the lock.
func (q *proposalQueue) wakeCounter() {
	if q.mu.turns.WantsCount() {
		wakeup.Signal(q.countWanted)
	}
}

// withdraw removes a write that has just got its turn. No list refers to it yet, so it may be reused or added again.
// The caller holds the lock.
func (q *proposalQueue) withdraw(p *proposal) *proposal {
	p.waits = false // makePackable has not counted it
	q.forget(p)
	return p
}

// clientGone reports whether the client of a write has gone. A caller of Propose removes its proposal by itself.
func (p *proposal) clientGone() bool {
	if p.caller != nil {
		return p.caller.Canceled()
	}
	client := p.command.Demand.Client
	return client != nil && client.Err() != nil
}

// tickTurns drops the writes whose clients have gone while they waited for a turn, and reports a delayed client.
func (q *proposalQueue) tickTurns(now time.Duration) {
	if q.waitingForTurn() > 0 {
		q.failIf(context.Canceled, func(p *proposal) bool { return p.turn.Waits() && p.clientGone() })
	}
	q.mu.Lock()
	q.mu.turns.Observe(q.load())
	q.mu.turns.Tick(now)
	t := q.mu.turns.Heaviest()
	// While no write is applied, the delay is not the fault of a client.
	if t == nil || q.mu.lastReply-t.Owner.started < noticeableDelay {
		q.mu.Unlock()
		return
	}
	// The report writes to the log, so it runs without the lock. The proposal may be reused by then, so this is a copy.
	c := t.Owner.command
	q.mu.Unlock()
	q.limited(delayed, c.User, c.Demand)
}

// waitingForTurn returns the number of writes that wait for their turn.
func (q *proposalQueue) waitingForTurn() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	count, _ := q.mu.turns.Waiting()
	return count
}

// makeRoom removes the newest writes of heavier connections until p fits into the queue, and returns them. They have
// not had their turn, so they are certainly not in the log. The caller holds the lock.
func (q *proposalQueue) makeRoom(p *proposal) (evicted []*proposal, fits bool) {
	maxCount, maxBytes := q.maxCount, q.maxBytes
	if isPriority(&p.command) {
		maxCount += maxCount/priorityShare + 1
		maxBytes += maxBytes / priorityShare
	}
	for len(q.mu.pending)-q.mu.renewals >= maxCount || q.mu.bytes >= maxBytes {
		t := q.mu.turns.Victim(p.command.Demand, len(p.command.Payload))
		if t == nil {
			return evicted, false
		}
		evicted = append(evicted, q.remove(t.Owner.command.Origin.Sequence))
	}
	return evicted, true
}

// goneCaller takes the place of a caller of Propose that has left.
type goneCaller struct{}

// OnResult drops the result.
func (goneCaller) OnResult(machine.Reply, error, bool) {}

// Canceled keeps the command from being proposed again (node.N1).
func (goneCaller) Canceled() bool { return true }
