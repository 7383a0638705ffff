package node

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.uber.org/zap"

	"holdfast/internal/cluster/proposal"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// A follower sends its clients' commands to the leader in numbered batches, called forwards. A sequence identifies a
// command within one run of its member. A refusal promises that the commands were not appended, so they may be resent.

// Limits for undecided commands that a member forwards to the leader. They are below what a leader holds for each
// member (see forwarded.go), so further commands wait at the member where their callers are, in order.
const (
	maxForwarded      = maxLaneCount / 4
	maxForwardedBytes = maxLaneBytes / 2
)

func belowForwardLimits(count, bytes int) bool {
	return count < maxForwarded && bytes < maxForwardedBytes
}

// forwardBytes is about the size of a batch. The leader takes a batch only when it has arrived whole. With small ones,
// it replicates the first while the next are still on a slow link.
const forwardBytes = 128 << 10

// forwarding is the state of a follower's forwards to the leader.
type forwarding struct {
	number    uint64         // number of the last forward
	to        ident.MemberID // the leader that it went to
	resending resending

	// After a refusal, nothing is sent to the same leader in the same term until resumeAt, a tick later.
	// That leader is about to hand over, or no longer leads.
	refusedBy   ident.MemberID
	refusedTerm ident.Term
	resumeAt    time.Duration
}

// forward sends this follower's waiting commands to the leader, in numbered batches. Ordinary commands may be
// held back so that batches grow; internal ones and lease renewals never are. After a refusal, the same
// leader gets nothing for a tick.
func (l *loopState) forward() {
	f := &l.forwarding
	leader, term := l.state.Leader, l.state.Term
	if leader == 0 || leader == l.self || l.state.Role == raft.StateLeader {
		return
	}
	if f.refusedBy == leader && f.refusedTerm == term && l.now() < f.resumeAt || !l.resend() {
		return
	}
	for due := 0; ; due -= len(l.batch) { // what the pacer has let go may take several batches
		bound, bytes, waiting := l.proposals.InFlight()
		if waiting == 0 {
			return
		}
		now := l.now()
		if l.pacer.mayForward(now, waiting, bound, bytes) {
			due = waiting
		}
		if due > 0 && belowForwardLimits(bound, bytes) {
			l.batch = l.proposals.Take(l.batch[:0], forwardBytes, term)
		} else {
			if gathered := l.pacer.lastForward + packWait; gathered > now {
				l.wakeBy(gathered) // over a long link, no answer wakes the loop by then
			}
			l.batch = l.proposals.TakePriority(l.batch[:0], packBytes, term)
		}
		if l.batch = l.dropLeaderChanges(l.batch, term); len(l.batch) == 0 {
			return
		}
		f.number++
		f.to, l.pacer.lastForward = leader, l.now()
		for _, p := range l.batch {
			p.Forward = f.number
		}
		l.sendForward(f.number, len(l.batch), func(i int) *command.Command { return &l.batch[i].Command })
		clear(l.batch)
	}
}

// sendForward sends a forward with count commands to the leader of the current term.
func (l *loopState) sendForward(number uint64, count int, commandAt func(int) *command.Command) {
	size := command.EntryHeaderBytes + 32
	for i := range count {
		size += command.CommandBytes(commandAt(i))
	}
	encoder := l.encoder()
	payload := appendForwardHeader(make([]byte, 0, size), &encoder, l.state.Term, number, count)
	for i := range count {
		payload = encoder.AppendCommand(payload, commandAt(i))
	}
	l.outgoing = append(l.outgoing, transport.Message{
		From: l.self, To: l.state.Leader, Kind: transport.KindForward, Payload: payload,
	})
}

// receivedForward is a forward that has arrived. admitForwards accepts or refuses it when the loop has an up-to-date
// view of raft. A refused forward must not be accepted later if the network delivers it a second time.
type receivedForward struct {
	forward
	from      ident.MemberID
	full      bool     // the inbox was full, so only the sequences were kept
	sequences []uint64 // set if full
}

// parseForward decodes a forward. It returns false if the forward is invalid.
func (p *Peers) parseForward(m transport.Message) (a receivedForward, ok bool) {
	f, err := decodeForward(m.Payload)
	if err != nil {
		p.logger.Warn("dropped commands forwarded by another member", zap.Stringer("member", m.From), zap.Error(err))
		return receivedForward{}, false
	}
	if name := f.commands[0].Origin.Member; name != m.From {
		p.logger.Warn("dropped commands that one member sent in the name of another", zap.Stringer("member", m.From),
			zap.Stringer("name", name))
		return receivedForward{}, false
	}
	return receivedForward{forward: f, from: m.From}, true
}

// admitForwards queues the commands that followers have forwarded, if this member leads in their term and has
// room. A refusal promises that they are not in the log, so that the follower may send them again. A batch
// that may have been accepted before is therefore dropped without an answer.
func (l *loopState) admitForwards() {
	for i := range l.receivedForwards {
		a := &l.receivedForwards[i]
		g := &l.forwarded
		leads := l.state.Role == raft.StateLeader && l.state.Term == a.term
		switch {
		case leads && g.term != a.term:
			g.beginTerm(a.term)
		case !leads && g.term != a.term && a.term > max(g.term, l.startTerm):
			l.rejectForward(a.from, rejectRetry, a.term, "", a.sequencesOf())
			continue
		case g.term != a.term:
			// This member has led in a later term, or an earlier run of it may have led in this one. A first
			// copy of the forward may be in the log, so it must not be refused.
			continue
		}
		if !g.markSeen(memberBoot{a.from, a.boot}, a.number) {
			continue
		}
		if !leads {
			l.rejectForward(a.from, rejectRetry, a.term, "", a.sequencesOf())
			continue
		}
		if a.full || !g.hasRoom(a.from) {
			l.rejectForward(a.from, rejectBusy, a.term, "", a.sequencesOf())
			continue
		}
		for i := range a.commands {
			c := &a.commands[i]
			switch {
			case len(c.Payload) > int(l.settings.MaxRequestBytes) && !proposal.IsPriority(c):
				l.rejectForward(a.from, rejectError, a.term, ErrRequestTooLarge.Error(), []uint64{c.Origin.Sequence})
			case l.space.rejects(c):
				l.rejectForward(a.from, rejectError, a.term, ErrNoSpace.Error(), []uint64{c.Origin.Sequence})
			case c.Kind == command.KindMemberChange:
				l.memberChanges.add(a.term, *c)
			default:
				g.put(a.from, *c)
			}
		}
	}
	clear(l.receivedForwards)
	l.receivedForwards = l.receivedForwards[:0]
}

// sequencesOf returns the sequences of the forward's commands, even if the commands were dropped.
func (a *receivedForward) sequencesOf() []uint64 {
	if a.full {
		return a.sequences
	}
	return a.forward.sequences()
}

// rejectForward tells a member, possibly this one, that its commands were certainly not appended.
func (l *loopState) rejectForward(to ident.MemberID, why rejectReason, term ident.Term, text string, sequences []uint64) {
	if len(sequences) == 0 {
		return
	}
	slices.Sort(sequences)
	f := rejection{reason: why, term: term, text: text, sequences: sequences}
	if to == l.self {
		l.handleRejection(to, &f)
		return
	}
	l.outgoing = append(l.outgoing, transport.Message{
		From: l.self, To: to, Kind: transport.KindRefused, Payload: appendRejection(nil, &f),
	})
}

// handleRejection handles this member's commands that a leader has certainly
// not appended. They wait to be sent again, or fail with the leader's reason.
func (l *loopState) handleRejection(from ident.MemberID, f *rejection) {
	switch f.reason {
	case rejectRetry:
		l.proposals.Requeue(f.sequences, f.term)
		l.forwarding.refusedBy, l.forwarding.refusedTerm = from, f.term
		l.forwarding.resumeAt = l.now() + l.settings.HeartbeatInterval
	case rejectBusy:
		l.metrics.proposalsFailed.Add(float64(l.proposals.Fail(f.sequences, f.term, ErrTooManyRequests)))
	case rejectError:
		l.metrics.proposalsFailed.Add(float64(l.proposals.Fail(f.sequences, f.term, errorFromText(f.text))))
	}
}

// rejectDropped has the loop refuse the forwarded commands among ms, for which
// the inbox had no space. Only their sequence numbers are kept, to name them in
// the refusal.
func (p *Peers) rejectDropped(ms []transport.Message) {
	for _, m := range ms {
		if m.Kind != transport.KindForward {
			continue
		}
		if a, ok := p.parseForward(m); ok {
			a.full, a.sequences, a.commands = true, a.forward.sequences(), nil
			p.loop.run(func(l *loopState) error {
				l.receivedForwards = append(l.receivedForwards, a)
				return nil
			})
		}
	}
}

// rejectAllForwarded refuses the waiting commands of other members after this member's term as leader has ended.
func (l *loopState) rejectAllForwarded() {
	if l.forwarded.count > 0 {
		for _, lane := range l.forwarded.lanes {
			l.rejectForward(lane.member, rejectRetry, l.forwarded.term, "", sequencesOf(lane.commands))
		}
	}
	l.forwarded.endTerm()
}
