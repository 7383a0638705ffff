package proposal

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/cluster/admission"
	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// Proposal is a command on its way to the log, with the caller that waits for it. It belongs to the caller until it is
// in the queue, then to the queue until its outcome is decided, and then to the caller again.
//
// A proposal in the queue is either waiting or bound to a term. It is bound when it was put into an entry of that term,
// or sent to the leader of that term, which alone may append it. Terms in a log never decrease. So once an entry of a
// later term is applied, a bound command that was not applied never will be. The proposal then waits again, as it does
// when the leader answers that it did not take the command. No other member holds it at that moment, so the command is
// never applied twice (node.N1).
type Proposal struct {
	Command command.Command // only the queue changes it
	Forward uint64          // the number of its forward while it is bound to another member's term; belongs to the loop

	started  time.Duration // in the node's time, as is deadline
	deadline time.Duration
	waits    bool       // it is in the queue's list priority or waiting, or waits for its turn
	term     ident.Term // the term that it is bound to while it does not wait
	detached bool       // the caller has left, or has its answer; the queue drops the proposal when it meets it

	turn    admission.Ticket[*Proposal] // used if the command has a Demand; see turns.go
	allowed bool                        // the allowance for small writes has counted it; see Propose

	reply  machine.Reply
	err    error
	done   chan struct{} // receives once, when reply and err are set
	caller Caller        // is called instead of a send on done; nil for a caller that blocks in Wait
}

// Caller receives the outcome of a command without a goroutine that waits for it.
type Caller interface {
	// OnResult is called once, with the reply or the error. It must not block, because all other callers of
	// this member wait for it to return. alone reports that no other caller is answered together with this one.
	OnResult(reply machine.Reply, err error, alone bool)
	// Canceled reports whether the client has gone. The command is then not proposed, or not proposed again.
	Canceled() bool
}

// IsInternal reports whether a command comes from the cluster itself and not from a client.
func IsInternal(c *command.Command) bool {
	switch c.Kind {
	case command.KindLeaseExpire, command.KindTokenTouch, command.KindMemberPublish, command.KindVersionRaise,
		command.KindAlarm, command.KindMemberChange:
		return true
	}
	return c.AuthRevision == command.ByMember
}

// IsPriority reports whether a command may use the reserved part of the queue and goes first. These are internal
// commands and lease renewals: a lease must not expire because the queue is full although its client keeps it alive.
func IsPriority(c *command.Command) bool { return IsInternal(c) || c.Kind == command.KindLeaseRenew }

// priorityShare sets the reserve for priority commands: the queue's bounds divided by priorityShare.
const priorityShare = 16

// maxRenewals bounds the undecided renewals of leases. They do not count towards the number of other
// proposals, and are accepted whatever those hold.
const maxRenewals = 1024

// Queue holds the proposals of this member from the call to the answer. It is bounded in number and bytes. If
// it is full, a caller is refused at once, that of the heaviest connection first. A large command is accepted as
// readily as a small one: a proposal is refused only if the bytes already in the queue have reached the bound.
type Queue struct {
	c QueueConfig

	// pool holds finished proposals for reuse. It is a field and not a global, because the simulator runs each cluster
	// in its own synctest bubble, and a channel must not move from one bubble to another.
	pool sync.Pool

	committedBy atomic.Int64 // see SetCommitted

	countWanted chan struct{} // wakes the counter; see RunCounter

	mu struct {
		sync.Mutex
		closed       error                // if set, every new proposal is answered with it
		sequence     uint64               // of the last proposal; it only grows, so it is unique within a boot
		priority     []*Proposal          // priority commands that wait, oldest first; they go before the others
		waiting      []*Proposal          // the other commands that wait, oldest first
		count        int                  // the number of proposals in these two lists, without the detached ones
		pending      map[uint64]*Proposal // all undecided proposals, by sequence
		bytes        int                  // payload bytes of pending
		renewals     int                  // the number of pending renewals of leases
		waitingBytes int                  // payload bytes of the proposals in count

		turns     *admission.Queue[*Proposal] // orders the writes of clients before they join waiting
		lastReply time.Duration               // when a client's write was last applied
	}
}

// QueueConfig is what a Queue needs from its member. No function may block, except AskAllowance.
type QueueConfig struct {
	Member   ident.MemberID
	Boot     uint64        // identifies this run of the member
	MaxCount int           // of undecided proposals
	MaxBytes int           // of their payloads
	Timeout  time.Duration // after which Expire answers a proposal

	Now     func() time.Duration  // the node's time
	Load    func() admission.Load // what the writes of all members have caused here since the start
	Corrupt func() bool           // the member's state is not trusted, and neither are its replies
	NoSpace func() bool           // the member refuses commands that grow the store

	// Limited learns of each client that is delayed or refused. See Reporter.Report.
	Limited func(what Limitation, user string, d *command.Demand)
	// AskAllowance gets the writes that have left the queue because space ran out before their turn. It runs on a
	// goroutine of its own, and must pass each of them to Readmit.
	AskAllowance func([]*Proposal)
}

// NewQueue returns an empty queue.
func NewQueue(c QueueConfig) *Queue {
	q := &Queue{c: c, countWanted: make(chan struct{}, 1)}
	q.pool.New = func() any { return &Proposal{done: make(chan struct{}, 1)} }
	q.mu.pending = make(map[uint64]*Proposal)
	q.mu.turns = admission.NewQueue[*Proposal]()
	q.init(c.Boot)
	return q
}

// init starts the sequences at a place that the random boot id decides. A leader's refusal names only sequences, and one
// that was meant for an earlier run of this member may still arrive. If it matched a command of this run, that command
// would be reported as refused, or proposed twice. 41 bits make a match negligible, and take six bytes in an entry.
func (q *Queue) init(boot uint64) { q.mu.sequence = boot % (1 << 41) }

// Propose queues a command, and sets its origin and its deadline. If caller is nil, the result must be passed to Wait.
// Otherwise the result must not be used, because it may be answered and reused at once. allowed says that the allowance
// for small writes has counted the command. first reports that the caller must wake the loop. The errors are
// ErrTooManyRequests and that of Close.
func (q *Queue) Propose(c command.Command, caller Caller, allowed bool) (p *Proposal, first bool, err error) {
	c.Origin = command.Origin{Member: q.c.Member, Boot: q.c.Boot}
	p = q.pool.Get().(*Proposal)
	p.Command, p.caller, p.allowed = c, caller, allowed
	p.started = q.c.Now()
	p.deadline = p.started + q.c.Timeout
	if first, err = q.add(p); err != nil {
		if errors.Is(err, nodeerror.ErrTooManyRequests) {
			q.c.Limited(RefusedForMemory, c.User, c.Demand)
		}
		q.recycle(p)
		return nil, false, err
	}
	return p, first, nil
}

// add queues p and assigns its sequence number, or returns ErrTooManyRequests if the queue is full. Internal
// commands get some extra room, and lease renewals have a limit of their own. first reports that the caller
// must wake the loop: nothing else waited, or p has priority.
func (q *Queue) add(p *Proposal) (first bool, err error) {
	q.mu.Lock()
	evicted, err := q.reserve(p)
	if err == nil {
		if d := p.Command.Demand; d != nil {
			p.turn.Owner = p
			q.mu.turns.Add(&p.turn, d, len(p.Command.Payload), p.started)
			q.wakeCounter()
		}
		q.enqueue(p)
		first = q.mu.count == 1 || IsPriority(&p.Command)
	}
	q.mu.Unlock()
	// The evicted proposals have left the queue, so only this goroutine answers them. They are reported first, because
	// an answered proposal is reused.
	for _, e := range evicted {
		q.c.Limited(RefusedForMemory, e.Command.User, e.Command.Demand)
	}
	q.failAll(evicted, nodeerror.ErrTooManyRequests)
	return first, err
}

// reserve counts p against the bounds of the queue. The caller holds the lock, and refuses the evicted proposals.
func (q *Queue) reserve(p *Proposal) (evicted []*Proposal, err error) {
	if q.mu.closed != nil {
		return nil, q.mu.closed
	}
	if p.Command.Kind == command.KindLeaseRenew {
		if q.mu.renewals >= maxRenewals {
			return nil, nodeerror.ErrTooManyRequests
		}
		q.mu.renewals++
	} else {
		var fits bool
		if evicted, fits = q.makeRoom(p); !fits {
			return evicted, nodeerror.ErrTooManyRequests
		}
	}
	q.mu.bytes += len(p.Command.Payload)
	return evicted, nil
}

// enqueue makes p wait under a new sequence. The bytes of p are already counted. The caller holds the lock.
func (q *Queue) enqueue(p *Proposal) {
	q.mu.sequence++
	p.Command.Origin.Sequence = q.mu.sequence
	p.waits, p.term = true, 0
	q.mu.pending[q.mu.sequence] = p
	if !p.turn.Waits() {
		q.makePackable(p)
	}
}

// makePackable appends p to the list from which Take gets it. The caller holds the lock.
func (q *Queue) makePackable(p *Proposal) {
	q.mu.count++
	q.mu.waitingBytes += len(p.Command.Payload)
	if IsPriority(&p.Command) {
		q.mu.priority = append(q.mu.priority, p)
	} else {
		q.mu.waiting = append(q.mu.waiting, p)
	}
}

// dequeue records that p no longer waits. The caller holds the lock.
func (q *Queue) dequeue(p *Proposal) {
	if p.waits && !p.turn.Waits() {
		q.mu.count--
		q.mu.waitingBytes -= len(p.Command.Payload)
	}
	p.waits = false
}

// Take moves waiting proposals into batch and binds them to term. It takes at least one, and
// otherwise up to about maxBytes of payload.
func (q *Queue) Take(batch []*Proposal, maxBytes int, term ident.Term) []*Proposal {
	return q.takeFrom(batch, maxBytes, term, &q.mu.priority, &q.mu.waiting)
}

// TakePriority is Take for the priority commands alone.
func (q *Queue) TakePriority(batch []*Proposal, maxBytes int, term ident.Term) []*Proposal {
	return q.takeFrom(batch, maxBytes, term, &q.mu.priority)
}

// takeFrom moves waiting proposals from the lists to batch, in order, and
// records the term in which they are proposed. It stops at maxBytes, but takes
// at least one. Proposals whose callers have canceled fail instead.
func (q *Queue) takeFrom(batch []*Proposal, maxBytes int, term ident.Term, lists ...*[]*Proposal) []*Proposal {
	var left []*Proposal
	q.mu.Lock()
	bytes, first := 0, len(batch)
	for _, list := range lists {
		i := 0
		for ; i < len(*list); i++ {
			p := (*list)[i]
			if p.detached {
				continue
			}
			if p.caller != nil && p.caller.Canceled() {
				left = append(left, q.remove(p.Command.Origin.Sequence))
				continue
			}
			n := len(p.Command.Payload)
			if len(batch) > first && bytes+n > maxBytes {
				break
			}
			q.dequeue(p)
			p.term = term
			bytes += n
			batch = append(batch, p)
		}
		if *list = slices.Delete(*list, 0, i); len(*list) > 0 {
			break
		}
	}
	q.mu.Unlock()
	q.failAll(left, context.Canceled)
	return batch
}

// Waiting returns the number of waiting proposals, and the bytes of all undecided ones. Like InFlight, it leaves
// out the writes that have not had their turn.
func (q *Queue) Waiting() (count, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, heldBytes := q.mu.turns.Waiting()
	return q.mu.count, q.mu.bytes - heldBytes
}

// InFlight returns the number and the bytes of the proposals that are bound to a term, and the number of those that
// wait.
func (q *Queue) InFlight() (count, bytes, waiting int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	held, heldBytes := q.mu.turns.Waiting()
	return len(q.mu.pending) - q.mu.count - held, q.mu.bytes - q.mu.waitingBytes - heldBytes, q.mu.count
}

// HasRenewals reports whether a renewal of leases is undecided.
func (q *Queue) HasRenewals() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.renewals > 0
}

// Pending returns the number of undecided proposals.
func (q *Queue) Pending() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.mu.pending)
}

// remove takes the proposal with this sequence out of the queue. It returns nil if the proposal is
// already decided. The caller holds the lock.
func (q *Queue) remove(sequence uint64) *Proposal {
	p := q.mu.pending[sequence]
	if p != nil {
		q.forget(p)
	}
	return p
}

// forget takes an undecided proposal out of the queue. The caller holds the lock.
func (q *Queue) forget(p *Proposal) {
	delete(q.mu.pending, p.Command.Origin.Sequence)
	q.dequeue(p)
	q.mu.turns.Remove(&p.turn)
	if p.Command.Kind == command.KindLeaseRenew {
		q.mu.renewals--
	}
	q.mu.bytes -= len(p.Command.Payload)
	if q.mu.bytes < 0 || q.mu.waitingBytes < 0 || q.mu.count < 0 { // passing the numbers allocates
		invariant.Check(false, "the proposal queue counts %d bytes, %d of %d waiting", q.mu.bytes, q.mu.waitingBytes, q.mu.count)
	}
}

// failAll returns err to the callers of proposals that were removed from the queue.
func (q *Queue) failAll(list []*Proposal, err error) {
	for _, p := range list {
		p.err = err
		q.notify(p, false)
	}
}

// notify passes the outcome of a proposal that has left the queue to its
// caller, by channel or by callback. alone tells a callback that no other
// caller is answered at the same time.
func (q *Queue) notify(p *Proposal, alone bool) {
	if p.caller == nil {
		p.done <- struct{}{}
		return
	}
	caller, reply, err := p.caller, p.reply, p.err
	if !p.detached {
		q.recycle(p)
	}
	if err == nil && q.c.Corrupt() {
		// The reply comes from a state that was found to be wrong in the meantime.
		reply, err = machine.Reply{}, nodeerror.ErrCorrupt
	}
	caller.OnResult(reply, err, alone)
}

// recycle makes p available for reuse. No other reference to p may remain.
func (q *Queue) recycle(p *Proposal) {
	p.Command, p.reply, p.err, p.term, p.caller = command.Command{}, machine.Reply{}, nil, 0, nil
	q.pool.Put(p)
}

// SetCommitted records the node's time by which the entries that are now applied were committed.
func (q *Queue) SetCommitted(by time.Duration) { q.committedBy.Store(int64(by)) }

// Deliver passes replies to the callers of their proposals. Replies without a caller are skipped: the caller has left.
func (q *Queue) Deliver(replies []machine.Reply) {
	if len(replies) == 0 {
		return
	}
	var few [64]*Proposal
	ready := few[:0]
	q.mu.Lock()
	now, committed := q.c.Now(), time.Duration(q.committedBy.Load())
	q.mu.turns.Observe(q.c.Load())
	for i := range replies {
		p := q.mu.pending[replies[i].Origin.Sequence]
		if p == nil {
			continue
		}
		if p.Command.Demand != nil {
			q.mu.turns.Applied(&p.turn, time.Duration(replies[i].Took), committed, now)
			q.mu.lastReply = now
		}
		q.forget(p)
		p.reply = replies[i]
		ready = append(ready, p)
	}
	q.mu.Unlock()
	for _, p := range ready {
		q.notify(p, len(ready) == 1)
	}
}

// RetryBeforeTerm queues the undecided proposals of earlier terms again, and
// returns their number. The caller has applied an entry of term and delivered
// all replies up to it, so these can never be committed.
func (q *Queue) RetryBeforeTerm(term ident.Term) (again int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.turns.LeaderChanged()
	var sequences []uint64
	for sequence, p := range q.mu.pending {
		if !p.waits && p.term < term {
			sequences = append(sequences, sequence)
		}
	}
	slices.Sort(sequences)
	for _, sequence := range sequences {
		q.retry(sequence)
	}
	return len(sequences)
}

// retry makes a bound proposal wait under a new sequence. The caller holds the lock.
func (q *Queue) retry(sequence uint64) {
	p := q.mu.pending[sequence]
	delete(q.mu.pending, sequence)
	q.enqueue(p)
}

// Requeue makes the listed proposals wait again if they are bound to term. The caller is certain
// that no leader appended them.
func (q *Queue) Requeue(sequences []uint64, term ident.Term) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, sequence := range sequences {
		if p := q.mu.pending[sequence]; p != nil && !p.waits && p.term == term {
			q.retry(sequence)
		}
	}
}

// Fail answers the proposals with these sequence numbers with err, if they are
// undecided and were proposed in term. It returns their number.
func (q *Queue) Fail(sequences []uint64, term ident.Term, err error) (failed int) {
	var list []*Proposal
	q.mu.Lock()
	for _, sequence := range sequences {
		if p := q.mu.pending[sequence]; p != nil && !p.waits && p.term == term {
			list = append(list, q.remove(sequence))
		}
	}
	q.mu.Unlock()
	q.failAll(list, err)
	return len(list)
}

// FailInFlight answers every proposal that is bound to a term with err. Its outcome is unknown.
func (q *Queue) FailInFlight(err error) {
	q.failIf(err, func(p *Proposal) bool { return !p.waits })
}

// FailClients answers all undecided proposals of clients with err. Internal commands stay.
func (q *Queue) FailClients(err error) {
	q.failIf(err, func(p *Proposal) bool { return !IsInternal(&p.Command) })
}

// failIf answers the undecided proposals that match with err.
func (q *Queue) failIf(err error, matches func(*Proposal) bool) {
	q.failAll(q.detach(matches), err)
}

// detach removes and returns the undecided proposals that match. They are never reused, because the loop may be
// sending them. It also drops the waiting proposals whose callers have left: without a leader, Take is not called, and
// their payloads would stay in memory.
func (q *Queue) detach(matches func(*Proposal) bool) (list []*Proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for sequence, p := range q.mu.pending {
		if matches(p) {
			p.detached = true
			list = append(list, q.remove(sequence))
		}
	}
	detached := func(p *Proposal) bool { return p.detached }
	q.mu.priority, q.mu.waiting = slices.DeleteFunc(q.mu.priority, detached), slices.DeleteFunc(q.mu.waiting, detached)
	return list
}

// Expire answers every proposal whose deadline has passed with the error that late returns.
func (q *Queue) Expire(now time.Duration, late func(started time.Duration) error) (expired int) {
	list := q.detach(func(p *Proposal) bool { return now >= p.deadline })
	for _, p := range list {
		p.err = late(p.started)
		q.notify(p, false)
	}
	return len(list)
}

// Close answers all proposals with err, and all later ones too.
func (q *Queue) Close(err error) {
	q.mu.Lock()
	q.mu.closed = cmp.Or(q.mu.closed, err)
	q.mu.Unlock()
	q.failIf(err, func(*Proposal) bool { return true })
}

// Wait blocks until p is decided or ctx ends. If ctx ends first, the command may still be applied,
// but it is never proposed again.
func (q *Queue) Wait(ctx context.Context, p *Proposal) (machine.Reply, error) {
	select {
	case <-p.done:
	case <-ctx.Done():
		q.mu.Lock()
		left := !p.detached && q.mu.pending[p.Command.Origin.Sequence] == p
		if left && !p.waits && p.Command.Demand != nil {
			// The write is on its way through the log, so it counts as backlog until it is applied. Otherwise a client
			// that gives up and tries again could fill the log.
			p.caller = goneCaller{ctx}
		} else if left {
			q.remove(p.Command.Origin.Sequence)
			p.detached = true
		}
		q.mu.Unlock()
		if left {
			return machine.Reply{}, ctx.Err() // not recycled: the queue may still refer to p
		}
		<-p.done
	}
	reply, err := p.reply, p.err
	if p.detached {
		return reply, err // expired; not recycled, because the queue may still refer to p
	}
	q.recycle(p)
	return reply, err
}

// Forwarded is an undecided command with the number of its forward.
type Forwarded struct {
	Number  uint64
	Command command.Command
}

// ForwardedIn returns the undecided commands that were forwarded to the leader
// of term and whose callers still wait, in the order in which they were sent.
// Only the loop calls it, in a term in which this member is a follower.
func (q *Queue) ForwardedIn(term ident.Term) (list []Forwarded) {
	q.mu.Lock()
	for _, p := range q.mu.pending {
		if !p.waits && p.term == term && (p.caller == nil || !p.caller.Canceled()) {
			list = append(list, Forwarded{p.Forward, p.Command})
		}
	}
	q.mu.Unlock()
	slices.SortFunc(list, func(a, b Forwarded) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number),
			cmp.Compare(a.Command.Origin.Sequence, b.Command.Origin.Sequence))
	})
	return list
}
