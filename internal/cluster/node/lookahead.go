package node

import (
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/cluster/proposal"
	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
)

// lookaheadInterval is how often the lookahead checks the applier while renewals wait.
const lookaheadInterval = 20 * time.Millisecond

// lookahead is the state of the goroutine that answers committed renewals of leases while the applier is behind, so
// that a backlog does not make clients lose their leases. It reads nothing while the applier keeps up.
type lookahead struct {
	*env
	shared    *published
	replica   *replica.Replica
	trust     *TrustState
	proposals *proposal.Queue

	wake chan struct{} // holds a token after a renewal was proposed
	// committed is an index up to which the entries in this member's log are committed. raft's commit
	// index may be higher, while the log still has entries there that are about to be replaced.
	committed atomic.Uint64
	unwritten unwrittenEntries

	mu struct {
		sync.Mutex
		read *machine.Lookahead // nil until it is needed
		tail *machine.Lookahead // has also read uncommitted entries; nil until it is needed
		term ident.Term         // in which this member led when it made tail
	}
}

// run answers waiting lease renewals from the log whenever the applier is more than one lookaheadInterval
// behind the commit index.
func (a *lookahead) run() {
	timer := a.clock.NewTimer(lookaheadInterval)
	defer timer.Stop()
	var before ident.Index // the commit index at the last check
	for await(a.stop, a.wake) {
		for a.proposals.HasRenewals() {
			timer.Reset(lookaheadInterval)
			if !await(a.stop, timer.C()) {
				return
			}
			committed := ident.Index(a.committed.Load())
			if a.shared.applied.Load().Position.Index < before {
				for a.answerRenewals(committed) && a.proposals.HasRenewals() {
				}
			}
			before = committed
		}
	}
}

// answerRenewals reads some committed entries that are not applied yet, and answers the lease renewals in
// them, so that a slow applier does not cost clients their leases. It reports whether more entries are left
// up to committed.
func (a *lookahead) answerRenewals(committed ident.Index) (more bool) {
	if a.trust.corrupt() {
		return false
	}
	a.mu.Lock()
	if m := a.replica.Machine(); !a.mu.read.BelongsTo(m) {
		a.mu.read = m.Lookahead(machine.Local{Member: a.self, Boot: a.boot})
	}
	replies, more := a.replica.LookAhead(a.mu.read, committed)
	a.mu.Unlock()
	a.proposals.Deliver(replies)
	return more
}

// LeaseDeadline returns the deadline of an existing lease, including renewals that were answered
// and are not applied yet.
func (n *Node) LeaseDeadline(l lease.Lease) uint64 {
	a := &n.lookahead
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.mu.read.BelongsTo(n.Replica.Machine()) {
		return l.Deadline
	}
	return max(l.Deadline, a.mu.read.Deadline(l.ID))
}

// reset drops what was read for a machine that has been replaced.
func (a *lookahead) reset() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.read, a.mu.tail = nil, nil
}
