package node

// The loop is the goroutine that owns the Replica. One turn of it (loopState.step) does this:
//
//	1  give the replica what has arrived: urgent messages of other members first, since they prevent an
//	   election, then functions from other goroutines, finished work, and data messages
//	2  dispatch the resulting work: appends to the writer, committed entries to the applier,
//	   messages to the transport; then let the arbiter's rule decide whether the member commits alone
//	3  check whether the leader or the term has changed, and whether the leader's tasks may begin
//	4  admit forwarded commands, and propose what waits: a leader packs it into entries, a follower
//	   forwards it to the leader
//	5  ask for a read index on behalf of all reads that wait, dispatch again, and answer the reads
//	   whose index is applied
//
// The next turn begins with a tick, at a time given to wakeBy, or when another goroutine calls loopInput.signal.

import (
	"errors"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"holdfast/internal/cluster/proposal"
	"holdfast/internal/cluster/replica"
	"holdfast/internal/cluster/snapshot/transfer"
	"holdfast/internal/cluster/space"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// leaderTerm is a leader's state for one term. Its tasks begin when it has applied the first entry
// of its own term, because only then does it know the cluster time.
type leaderTerm struct {
	term  ident.Term
	ready bool
	at    ident.Index  // the last entry applied at that moment
	base  uint64       // cluster time at that moment, in nanoseconds; until then, the inherited time or 0
	clock *leaderClock // continues from base
}

// loopState belongs to the loop's goroutine alone.
type loopState struct {
	*env
	shared    *published
	replica   *replica.Replica
	transport Transport

	// The loop takes its work from these.
	input     *loopInput
	proposals *proposal.Queue
	reads     *readQueue
	snapshots *transfer.Receiver

	// It passes work to these.
	writer    *writer
	applier   *applier
	sender    *transfer.Sender
	lookahead *lookahead
	checker   Checker
	progress  *progressKeeper

	// It asks these before it acts.
	monitor *monitor
	peers   *Peers
	space   *Space
	time    *timekeeper
	trust   *TrustState

	state          replica.State
	postponed      *replica.Append      // a new commit index that waits for the next append or tick
	batch          []*proposal.Proposal // the proposals of the entry being packed, or of the forward
	entry          []byte               // reused memory for that entry
	forwardedBatch []command.Command    // commands of other members in the same entry
	finished       []replica.Work
	tasks          []func(*loopState) error
	urgent         []transport.Message
	data           []transport.Message
	outgoing       []transport.Message // messages for the transport; see sendMessages

	pacer   pacer
	gapOver clock.Timer   // wakes the loop when an entry, a forward, a request for a read index or a pre-vote is due
	gapEnds time.Duration // the time for which gapOver is set; 0 if it is not

	forwarding       forwarding
	receivedForwards []receivedForward
	forwarded        forwardedQueue
	memberChanges    memberChanges

	arbitration arbitration

	readTerm ident.Term // the term whose leader was asked for the read indexes under way; 0 if none can be asked

	lastActive map[ident.MemberID]time.Duration // when each follower was last known to be active
	readiness  readiness

	catchUp space.CatchUp // see hasRoomFor

	startTerm     ident.Term // an earlier run of this member may have led in terms up to this one
	started       time.Duration
	ticked        time.Duration // when the loop last ticked
	tickedCommit  ident.Index   // the commit index then
	ticksAdvanced bool          // the first election was brought forward, or that is no longer needed
	elected       time.Duration // when a leader last became known; 0 before that
	elections     electionEvents
	failing       bool // nothing is appended or applied any more; see transferAfterFailure

	mayVote     func(Status) bool       // Config.MayVote; nil once it has returned true
	greeted     map[ident.MemberID]bool // the members whose hellos have arrived; nil once it waits for no more
	staysOut    bool                    // see joinElections
	reportedAge replica.Age

	adopting       ident.Position       // position of the last snapshot that raft accepted
	earlySnapshots []*transfer.Incoming // complete snapshots of an older term that wait until the new leader is known

	stopAt    time.Duration // when the member stops because it was removed; 0 if it was not
	stopCause error         // the reason
}

// run is the goroutine that owns the replica.
func (l *loopState) run() error {
	l.state, l.started, l.ticksAdvanced = l.replica.State(), l.now(), !l.settings.InitialElectionTickAdvance
	l.readiness.floor, l.readiness.leaderlessSince, l.startTerm = l.state.Commit, l.started, l.state.Term
	ticker := l.clock.NewTicker(l.settings.HeartbeatInterval)
	defer ticker.Stop()
	l.pacer.spacing.interval, l.gapOver = l.settings.GroupCommitInterval, l.clock.NewTimer(0)
	defer l.gapOver.Stop()
	l.joinElections()
	if l.state.SoleVoter {
		if err := l.replica.Campaign(); err != nil {
			return err
		}
	}
	for {
		if err := l.step(); err != nil {
			return err
		}
		select {
		case <-ticker.C(): // ticks come first, however much else waits
			l.tick()
			continue
		default:
		}
		if l.stopAt > 0 && l.now() >= l.stopAt {
			return l.stopCause
		}
		select {
		case <-l.stop:
			if closed(l.shared.failed) {
				l.transferAfterFailure(ticker.C())
			}
			return nil
		case <-ticker.C():
			l.tick()
		case <-l.input.finished.Wake():
		case <-l.gapOver.C():
			l.gapEnds = 0
		}
	}
}

// tick advances raft's clock and does the periodic work: it writes a postponed commit index, offers snapshots that
// waited for a leader, hands leadership over if needed, repeats lost read index requests, and times proposals out.
func (l *loopState) tick() {
	now := l.now()
	if l.state.Role == raft.StateLeader && l.ticked > 0 && now-l.ticked > 2*l.settings.HeartbeatInterval {
		l.metrics.heartbeatsLost.Inc()
	}
	l.ticked = now
	l.shared.lastTick.Store(int64(now))
	if l.state.Role == raft.StateLeader {
		l.shared.leaderHeard.Store(int64(now))
	}
	if l.postponed != nil {
		l.queueAppend(&replica.Append{})
	}
	l.joinElections()
	l.replica.Tick()
	l.keepClockRunning(now)
	l.settleTime()
	l.replica.Machine().Leases().SetTime(l.elapsed())
	if len(l.earlySnapshots) > 0 && l.state.Leader != 0 {
		for _, in := range l.earlySnapshots {
			l.input.run(func(l *loopState) error { return l.offerToRaft(in) })
		}
		l.earlySnapshots = nil
	}
	l.publishFollowers()
	l.noteFollowers()
	l.tickArbiter()
	l.advanceElectionTicks()
	l.decideLeadership()
	if l.canReadIndex() {
		l.metrics.readsSlow.Add(float64(l.reads.retry(l.now(), readRetry, l.replica.ReadIndex)))
	}
	l.proposals.TickTurns(now)
	if l.applier.extraTime() <= 0 {
		l.metrics.proposalsFailed.Add(float64(l.proposals.Expire(l.now(), l.timeoutError)))
	}
}

// step does everything that can be done now; see the top of this file.
func (l *loopState) step() error {
	var more bool
	l.urgent, l.data, more = l.input.inbox.take(l.urgent, l.data)
	if more {
		l.input.signal()
	}
	l.takeHellos()
	for _, m := range l.urgent {
		if err := l.receive(m); err != nil {
			return err
		}
	}
	l.tasks = l.input.tasks.Take(l.tasks)
	for _, do := range l.tasks {
		if err := do(l); err != nil {
			return err
		}
	}
	l.finished = l.input.finished.Take(l.finished)
	for _, w := range l.finished {
		switch w := w.(type) {
		case *replica.Append:
			l.pacer.appending--
			l.lookahead.unwritten.pop()
			l.publishCommitIndex(w)
			l.arbitration.due = l.arbitration.due || w.Snapshot != nil
		case *replica.Configure:
			l.arbitration.due = true
			l.memberChanges.configuring--
			l.memberChanges.applied = ident.Index(w.Entry.GetIndex())
			l.memberChanges.proposed = 0
		}
		if err := l.replica.Done(w); err != nil {
			return err
		}
		if _, configured := w.(*replica.Configure); configured {
			l.memberChanges.commitAtChange = l.replica.State().Commit
		}
	}
	for _, m := range l.data {
		if err := l.receive(m); err != nil {
			return err
		}
	}
	l.releaseVotes()
	if err := l.dispatch(); err != nil {
		return err
	}
	if err := l.arbitrate(); err != nil {
		return err
	}
	l.updateLeadership()
	if l.forwarded.term != 0 && !l.forwarded.ended && (l.state.Role != raft.StateLeader || l.forwarded.term != l.state.Term) {
		l.rejectAllForwarded()
	}
	l.admitForwards()
	if err := l.propose(); err != nil {
		return err
	}
	l.requestReadIndex()
	if err := l.dispatch(); err != nil {
		return err
	}
	applied := l.shared.applied.Load().Position.Index
	l.reads.release(applied)
	l.checkReady(applied)
	l.updateLeadership()
	return nil
}

// publishCommitIndex tells the lookahead, which answers committed lease renewals before they are applied, how far the
// written log is committed.
func (l *loopState) publishCommitIndex(a *replica.Append) {
	if committed := &l.lookahead.committed; a.HardState.GetCommit() > committed.Load() {
		committed.Store(a.HardState.GetCommit())
	}
}

// requestReadIndex asks for a read index for the reads that wait. A leader that can be asked for the first time, or
// again, also gets the requests that are under way, because they will not be answered.
func (l *loopState) requestReadIndex() {
	if !l.canReadIndex() {
		l.readTerm = 0
		return
	}
	if l.readTerm != l.state.Term {
		l.readTerm = l.state.Term
		l.reads.retry(l.now(), 0, l.replica.ReadIndex)
	}
	l.wakeBy(l.reads.request(l.now(), l.replica.ReadIndex))
}

// wakeBy has the next turn begin no later than at, unless that is 0. An earlier turn asks again.
func (l *loopState) wakeBy(at time.Duration) {
	if at != 0 && (l.gapEnds == 0 || at < l.gapEnds) {
		l.gapEnds = at
		l.gapOver.Reset(at - l.now())
	}
}

// canReadIndex reports whether a read index can be obtained: a leader is known, and if this member is
// the leader, it has applied an entry of its own term. A new member that has applied nothing does not
// know the others yet, and raft drops their answers.
func (l *loopState) canReadIndex() bool {
	if l.state.Leader != l.self {
		return l.state.Leader != 0 && l.shared.applied.Load().Position.Index > 0
	}
	lead := l.shared.leading.Load()
	return lead != nil && lead.ready && lead.term == l.state.Term
}

// propose puts waiting commands into the log if this member leads. Otherwise it forwards them to the leader.
func (l *loopState) propose() error {
	l.proposals.Admit()
	if l.state.Role != raft.StateLeader {
		l.forward()
		return l.proposeMemberChanges()
	}
	if l.state.Transferee != 0 {
		return nil // raft accepts nothing until leadership has moved, or the transfer has timed out
	}
	if err := l.proposeMemberChanges(); err != nil {
		return err
	}
	return l.pack()
}

// pack puts the waiting commands into entries, up to about packBytes each, for as long as the pacer allows it.
func (l *loopState) pack() error {
	for {
		count, bytes := l.proposals.Waiting()
		if count+l.forwarded.count == 0 {
			return l.logTime()
		}
		if ok, wakeAt := l.pacer.mayPack(l.now(), bytes+l.forwarded.bytes); !ok {
			l.wakeBy(wakeAt)
			return nil
		}
		lanes := l.forwarded.busyLanes()
		if count > 0 {
			lanes++
		}
		term := l.state.Term
		l.batch = l.proposals.Take(l.batch[:0], packBytes/max(lanes, 1), term)
		l.batch = l.extractMemberChanges(l.batch, term)
		l.forwardedBatch = l.forwarded.take(l.forwardedBatch[:0], packBytes/max(lanes, 1))
		if len(l.batch)+len(l.forwardedBatch) == 0 {
			continue
		}
		err := l.replica.Propose(l.encode(l.batch, l.forwardedBatch))
		l.pacer.packed(l.now(), l.batch, l.forwardedBatch)
		if errors.Is(err, raft.ErrProposalDropped) {
			if err := l.dispatch(); err != nil {
				return err
			}
			l.handleDropped(term)
			return nil
		}
		clear(l.batch)
		clear(l.forwardedBatch)
		if err != nil {
			return err
		}
		if err := l.dispatch(); err != nil {
			return err
		}
	}
}

// handleDropped handles a batch that raft did not append. Either too much of the log is uncommitted, or
// this member has stopped leading or is about to.
func (l *loopState) handleDropped(term ident.Term) {
	dropped := slices.Clone(l.forwardedBatch)
	for _, p := range l.batch {
		dropped = append(dropped, p.Command)
	}
	for len(dropped) > 0 {
		from, n := dropped[0].Origin.Member, 1
		for n < len(dropped) && dropped[n].Origin.Member == from {
			n++
		}
		l.rejectForward(from, l.dropReason(), term, "", sequencesOf(dropped[:n]))
		dropped = dropped[n:]
	}
	clear(l.batch)
	l.sendMessages()
}

// dropReason returns the reason why raft dropped a proposal. See handleDropped.
func (l *loopState) dropReason() rejectReason {
	if l.state.Role != raft.StateLeader || l.state.Transferee != 0 {
		return rejectRetry
	}
	return rejectBusy
}

// encode builds the entry. The result is valid until the next call.
func (l *loopState) encode(batch []*proposal.Proposal, forwarded []command.Command) []byte {
	size := command.EntryHeaderBytes
	for _, p := range batch {
		size += command.CommandBytes(&p.Command)
	}
	for i := range forwarded {
		size += command.CommandBytes(&forwarded[i])
	}
	l.entry = slices.Grow(l.entry[:0], size)
	encoder := l.encoder()
	data := encoder.AppendHeader(l.entry, l.elapsed(), l.clock.Wall().UnixNano(), len(batch)+len(forwarded))
	// The commands of other members come first, so that their renewals precede this leader's expiries.
	for i := range forwarded {
		data = encoder.AppendCommand(data, &forwarded[i])
	}
	for _, p := range batch {
		data = encoder.AppendCommand(data, &p.Command)
	}
	if size > packBytes {
		l.entry = nil // such entries are rare
	}
	return data
}

// encoder returns an encoder for the entries that this member makes now. They name the callers of their commands while
// the changelog, the record of who changed what, is enabled.
func (l *loopState) encoder() command.Encoder {
	return command.Encoder{Callers: l.replica.Machine().ChangelogEnabled()}
}

// elapsed returns the cluster time for an entry that is made at the node's time now. Until a leader's tasks have
// begun it is the inherited time, which the machine replaces if it has a later one. So the clock never starts ahead of
// a renewal in such an entry. t is nil on other members.
func (t *leaderTerm) elapsed(now time.Duration) uint64 {
	if t == nil {
		return 0
	}
	if !t.ready {
		return t.base
	}
	elapsed, _ := t.clock.read(now)
	return elapsed
}

// elapsed returns the cluster time for an entry that is made now.
func (l *loopState) elapsed() uint64 { return l.shared.leading.Load().elapsed(l.now()) }

// dispatch hands out all work that the replica has ready: appends to the writer, committed entries to the applier,
// messages to the transport, read indexes to the reads. A sole voter saves a write by postponing an append that has
// only a new commit index. A failing member only sends.
func (l *loopState) dispatch() error {
	for {
		w, ok := l.replica.Next()
		if !ok {
			break
		}
		if _, send := w.(*replica.Send); l.failing && !send {
			continue
		}
		switch w := w.(type) {
		case *replica.Append:
			if w.Postponable() && l.state.SoleVoter && l.pacer.mayPostponeCommit(l.proposals.Pending()) {
				l.postponed = w
				l.publishCommitIndex(w) // a sole voter commits only what its log has
				continue
			}
			if at := w.Snapshot.GetMetadata(); at != nil {
				l.adopting = transfer.PositionOf(at)
			}
			l.queueAppend(w)
		case *replica.Apply:
			for _, e := range w.Entries {
				l.applier.bytes.Add(int64(len(e.GetData())))
			}
			l.applier.queuedAt.Store(int64(l.now()))
			l.applier.queue.Put(w)
		case *replica.Configure:
			// Sync the commit index. A member that starts without it would wait for the vote of a removed member.
			l.queueAppend(&replica.Append{Sync: true})
			// Publish the new configuration before any message of it leaves: a member that is no
			// longer the sole voter must not answer reads as if it were.
			l.memberChanges.configuring++
			l.publishStatus(l.replica.State())
			l.applier.queue.Put(w)
		case *replica.Send:
			l.queueMessages(w.Messages)
		}
	}
	l.state = l.replica.State()
	l.publishClaim()
	l.sendMessages()
	for _, r := range l.replica.Reads() {
		l.reads.setIndex(r)
	}
	l.reportAge()
	l.shared.raftApplied.Store(uint64(l.state.Applied))
	return nil
}

// queueAppend passes an append to the writer, with the postponed commit index if there is one.
func (l *loopState) queueAppend(a *replica.Append) {
	if l.postponed != nil {
		a.Join(l.postponed)
		l.postponed = nil
	}
	l.pacer.appending++
	l.lookahead.unwritten.push(a.Entries)
	l.writer.queued.Add(1)
	l.writer.queue.Put(a)
}

// updateLeadership looks for changes since the last turn: of the leader or the term, and whether
// the tasks of a leader can begin. It publishes the status.
func (l *loopState) updateLeadership() {
	applied := l.shared.applied.Load()
	lead := l.shared.leading.Load()
	switch {
	case l.state.Role != raft.StateLeader:
		if lead != nil {
			l.shared.leading.Store(nil)
		}
	case lead == nil || lead.term != l.state.Term:
		lead = &leaderTerm{term: l.state.Term, base: l.inheritedTime()}
		l.shared.leading.Store(lead)
		fallthrough
	default:
		if !lead.ready && applied.Position.Term == lead.term {
			now, base := l.now(), max(lead.base, applied.Elapsed)
			l.shared.leading.Store(&leaderTerm{
				term: lead.term, ready: true, at: applied.Position.Index, base: base,
				clock: &leaderClock{elapsed: base, at: now, limit: now + l.settings.ElectionTimeout},
			})
			if base > applied.Elapsed {
				l.time.requestEntry() // the next leader can no longer inherit that time
			}
			l.input.signal() // changes and reads may have waited for this
			l.shared.beganLeading.notify()
		}
	}
	if old, leader := l.shared.status.Load(), shownLeader(l.state); old.Leader != leader || old.Term != l.state.Term {
		if leader != 0 && leader != old.Leader {
			l.elected = l.now()
		}
		if leader != 0 {
			l.monitor.noteLeader(leader, l.state.Term)
			l.elections.report(l)
		}
		l.publishStatus(l.state)
		l.input.signal() // reads and commands may have waited for a leader
		l.shared.leaderChanged.notify()
		return
	}
	l.publishStatus(l.state)
}

// publishStatus shows the replica's state to other goroutines. A member that has just become the sole voter is shown as
// such only after it has applied the change and everything that was committed before. Until then another voter may have
// acknowledged a write that still waits for the applier here, and a read that asks no other member would miss it.
func (l *loopState) publishStatus(r replica.State) {
	r.SoleVoter = r.SoleVoter && l.memberChanges.configuring == 0 && r.Applied >= l.memberChanges.commitAtChange
	l.storeStatus(r)
}
