package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.uber.org/zap"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
)

// A leader hands over to a voter with a higher --leader-priority. Each handover pauses writes, and one that fails does
// so for an election timeout. So the leader first watches the voter, then asks it (CallLead), and waits longer after
// each disappointment. Members tell each other their priorities when they connect; the log has none.

// Times of a handover by priority, in election timeouts.
const (
	maxProbation = 600 // the longest time for which a voter must have been connected
	steadyTenure = 600 // a voter that has led for so long has no setbacks any more
)

// preference is the loop's state for handovers by priority.
type preference struct {
	// lastIndexes are the ends of this member's log at the last three ticks, oldest first. A follower keeps up if it
	// has the oldest.
	lastIndexes [3]ident.Index

	// Every member counts setbacks, because any of them may be the next leader. A setback of a voter is a handover to
	// it that failed, or a short tenure that ended in a leader with a lower priority.
	setbacks map[ident.MemberID]int
	leader   ident.MemberID // the last known leader
	ledSince time.Duration

	// Of this member's current term as leader.
	term      ident.Term
	preferred map[ident.MemberID]*preferredVoter
	asking    bool           // CallLead is under way
	handingTo ident.MemberID // the target of the handover that is under way
}

// preferredVoter is what a leader has seen of a connected voter with a higher priority.
type preferredVoter struct {
	connection     time.Time     // what Transport.Active returns; it changes when the voter connects again
	connectedSince time.Duration // in the node's time
	keepsUpSince   time.Duration
	refusal        string // why it last declined to lead
}

// leadQuestion is a CallLead that the loop wants to be made.
type leadQuestion struct {
	to      ident.MemberID
	term    ident.Term
	request []byte
}

// priorityOf returns the priority of a member. It is 0 for members of releases that have none.
func (n *Node) priorityOf(id ident.MemberID) int {
	if id == n.Identity.Member {
		return n.LeaderPriority
	}
	h, _ := n.Transport.Hello(id)
	return int(h.Priority)
}

// noteLeader records that another member than before is known to lead, maybe this one.
func (l *loopState) noteLeader(id ident.MemberID) {
	p, n := &l.preference, l.node
	if id == p.leader {
		return
	}
	switch {
	case p.leader == 0:
	case n.now()-p.ledSince >= steadyTenure*n.ElectionTimeout:
		delete(p.setbacks, p.leader)
	case n.priorityOf(id) < n.priorityOf(p.leader):
		p.setbacks[p.leader]++
	}
	p.leader, p.ledSince = id, n.now()
	if id == p.handingTo {
		p.handingTo = 0 // the handover has succeeded, even if another member leads by the next tick
	}
}

// probation returns how long a voter must have been connected before it is handed leadership: an election timeout,
// and four times as long after each setback.
func (l *loopState) probation(id ident.MemberID) time.Duration {
	timeouts := 1 << (2 * min(l.preference.setbacks[id], 8))
	return time.Duration(min(timeouts, maxProbation)) * l.node.ElectionTimeout
}

// fitToLead reports whether a follower is a connected voter that keeps up with the log and has no alarm.
func (l *loopState) fitToLead(f replica.Follower) bool {
	_, connected := l.node.Transport.Active(f.ID)
	return connected && !f.Learner && f.State == replica.Replicating && f.Match >= l.preference.lastIndexes[0] &&
		!slices.ContainsFunc(l.node.Alarms(), func(a machine.Alarm) bool { return a.Member == f.ID })
}

// transferIfOutranked watches the voters with a higher priority than this leader's, and asks the highest that has
// passed its probation to lead. It is called with every tick.
func (l *loopState) transferIfOutranked() {
	p, n, now := &l.preference, l.node, l.node.now()
	p.lastIndexes = [3]ident.Index{p.lastIndexes[1], p.lastIndexes[2], l.state.Last}
	if p.handingTo != 0 && l.state.Transferee == 0 && l.state.Leader != 0 {
		p.setbacks[p.handingTo]++
		n.Logger.Warn("a member with a higher leader priority has not taken over", zap.Stringer("member", p.handingTo),
			zap.Duration("next-attempt-after", l.probation(p.handingTo)))
		delete(p.preferred, p.handingTo)
		p.handingTo = 0
	}
	if l.state.Role != raft.StateLeader {
		return
	}
	if p.term != l.state.Term {
		p.term = l.state.Term
		clear(p.preferred)
	}
	to, highest := ident.MemberID(0), n.LeaderPriority
	for _, f := range n.Followers() {
		if priority := n.priorityOf(f.ID); priority > n.LeaderPriority && l.passedProbation(f, now) && priority > highest {
			to, highest = f.ID, priority
		}
	}
	if to == 0 || p.asking || !l.mayHandOver() {
		return
	}
	var request []byte
	for _, f := range n.Followers() {
		if _, connected := n.Transport.Active(f.ID); connected && f.Active && !f.Learner && f.ID != to {
			request = binary.BigEndian.AppendUint64(request, uint64(f.ID))
		}
	}
	p.asking = true
	n.leadQuestions <- leadQuestion{to, p.term, request} // has room, because no other question is under way
}

// passedProbation updates the record of a follower. It reports whether the follower has been connected for its
// probation, and fit to lead for the last election timeout.
func (l *loopState) passedProbation(f replica.Follower, now time.Duration) bool {
	p := &l.preference
	connection, connected := l.node.Transport.Active(f.ID)
	if !connected || !f.Active {
		delete(p.preferred, f.ID)
		return false
	}
	v := p.preferred[f.ID]
	if v == nil || !v.connection.Equal(connection) {
		v = &preferredVoter{connection: connection, connectedSince: now, keepsUpSince: now}
		p.preferred[f.ID] = v
		if setbacks := p.setbacks[f.ID]; setbacks > 0 {
			l.node.Logger.Info("a member with a higher leader priority must stay connected for longer before it leads again",
				zap.Stringer("member", f.ID), zap.Int("setbacks", setbacks), zap.Duration("wait", l.probation(f.ID)))
		}
	}
	if !l.fitToLead(f) {
		v.keepsUpSince = now
	}
	return now-v.connectedSince >= l.probation(f.ID) && now-v.keepsUpSince >= l.node.ElectionTimeout
}

// mayHandOver reports whether this member leads, and neither leadership nor the membership is changing.
func (l *loopState) mayHandOver() bool {
	return l.state.Role == raft.StateLeader && l.state.Transferee == 0 && !l.state.Joint &&
		l.memberChanges.proposed != l.state.Term && l.memberChanges.configuring == 0
}

// runLeadQuestions makes the calls that transferIfOutranked wants, and passes the answers to the loop.
func (n *Node) runLeadQuestions(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case q := <-n.leadQuestions:
			soon, cancel := context.WithTimeout(ctx, n.ElectionTimeout)
			answer, err := n.Transport.Call(soon, q.to, CallLead, q.request)
			cancel()
			refusal := string(answer)
			// Only a member of a release that does not know the call answers with an error. It cannot decline.
			if _, older := errors.AsType[*transport.RemoteError](err); err != nil && !older {
				refusal = "it does not answer: " + err.Error()
			}
			n.runOnLoop(func(l *loopState) error {
				l.handleLeadAnswer(q, refusal)
				return nil
			})
		}
	}
}

// handleLeadAnswer hands over to a voter that has agreed, if it is still fit. One that has declined is asked again
// after an election timeout.
func (l *loopState) handleLeadAnswer(q leadQuestion, refusal string) {
	p, n := &l.preference, l.node
	p.asking = false
	v := p.preferred[q.to]
	if v == nil || q.term != l.state.Term || !l.mayHandOver() {
		return
	}
	if refusal != "" {
		if refusal != v.refusal {
			n.Logger.Info("a member with a higher leader priority cannot lead now", zap.Stringer("member", q.to), zap.String("reason", refusal))
		}
		v.refusal, v.keepsUpSince = refusal, n.now()
		return
	}
	l.progress = n.Replica.Followers(l.progress[:0])
	if slices.ContainsFunc(l.progress, func(f replica.Follower) bool { return f.ID == q.to && l.fitToLead(f) }) {
		n.Logger.Info("transferring leadership to a member with a higher leader priority", zap.Stringer("to", q.to),
			zap.Int("its-priority", n.priorityOf(q.to)), zap.Int("own-priority", n.LeaderPriority))
		p.handingTo = q.to
		n.Replica.Transfer(q.to)
	}
}

// refusalToLead answers CallLead: it returns why this member should not lead now, or "". The request has the ids of the
// other voters that follow the leader. They must not lose their leader by the handover.
func (n *Node) refusalToLead(ctx context.Context, request []byte) string {
	switch {
	case len(request)%8 != 0:
		return "the request is malformed"
	case n.Corrupt():
		return "its state is not trusted"
	case n.space.low.Load():
		return "its disk is short of space"
	}
	for id := range slices.Chunk(request, 8) {
		voter := ident.MemberID(binary.BigEndian.Uint64(id))
		if _, connected := n.Transport.Active(voter); !connected {
			return fmt.Sprintf("it is not connected with member %v", voter)
		}
	}
	// The leader knows what this member has in its log, but not what it has applied.
	soon, cancel := context.WithTimeout(ctx, n.ElectionTimeout/2)
	defer cancel()
	if n.ReadIndex(soon) != nil {
		return "it has not applied all committed entries"
	}
	return ""
}
