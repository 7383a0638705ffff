package node

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
)

// health.Succession decides which member should lead. This file gives it the facts, and carries out its decisions.

// priorityOf returns the priority of a member. Members tell it to each other when they connect; the log has none.
func (m *monitor) priorityOf(id ident.MemberID) int {
	if id == m.self {
		return int(m.settings.LeaderPriority)
	}
	h, _ := m.transport.Hello(id)
	return int(h.Priority)
}

// leadership collects what the choice of a better leader depends on: this
// member's state, and the progress, priority, alarms and connection of each
// other voter.
func (l *loopState) leadership() health.Leadership {
	f := health.Leadership{State: l.state, Priority: int(l.settings.LeaderPriority),
		Accused:  l.trust.atLeast(Accused),
		Changing: l.memberChanges.proposed == l.state.Term || l.memberChanges.configuring != 0}
	for _, follower := range l.replica.Followers(nil) {
		if follower.Learner {
			continue
		}
		about := func(a machine.Alarm) bool { return a.Member == follower.ID }
		v := health.Voter{Follower: follower, Priority: l.monitor.priorityOf(follower.ID),
			Corrupt: hasCorruptAlarm(l.replica, follower.ID),
			Alarm:   slices.ContainsFunc(l.replica.Machine().Alarms(), about)}
		wasActive := func(seen Follower) bool { return seen.ID == v.ID && seen.Active }
		v.Active = v.Active || slices.ContainsFunc(l.shared.Followers(), wasActive)
		v.Connection, v.Connected = l.transport.Active(v.ID)
		v.RoundTrip = l.transport.RoundTrip(v.ID)
		f.Voters = append(f.Voters, v)
	}
	return f
}

// decideLeadership is called with every tick. A leader hands over if another voter should lead, and a follower begins
// an election if its leader has resigned.
func (l *loopState) decideLeadership() {
	m, facts := l.monitor, l.leadership()
	m.mu.Lock()
	h, handOver := m.mu.succession.Decide(l.now(), facts)
	logStall, _ := m.mu.health.Stalls()
	resigned := m.mu.health.Resigned(l.state.Leader, l.state.Term)
	m.mu.Unlock()
	switch {
	case handOver && h.Cause.Urgent():
		l.transfer(h.To, h.Reason(l.self, logStall))
	case handOver:
		m.questions <- h // has room, because no other question is under way
	case resigned && l.replica.Gone(l.state.Leader, l.monitor.priorityOf):
		l.elections.explain(l, "%v heard no majority and had stepped down", l.state.Leader)
		l.logger.Warn("the leader hears no majority and has stepped down; electing another one now",
			zap.Stringer("leader", l.state.Leader))
	}
}

// noteLeader is called when a leader becomes known, maybe this member.
func (m *monitor) noteLeader(id ident.MemberID, term ident.Term) {
	m.logger.Info("the cluster has a new leader", zap.Stringer("leader", id), zap.Uint64("term", uint64(term)),
		zap.Bool("this-member", id == m.self))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.succession.NoteLeader(m.now(), id, m.priorityOf)
}

// pickTransferee returns the best successor of a leader that is about to go. exclude may be nil.
func (l *loopState) pickTransferee(exclude func(ident.MemberID) bool) (id ident.MemberID, found bool) {
	m, facts := l.monitor, l.leadership()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.succession.Best(facts, func(v health.Voter) bool { return exclude == nil || !exclude(v.ID) })
}

// askSuccessors asks the voters that decideLeadership has chosen whether they can lead, and passes the answers to the loop.
func (m *monitor) askSuccessors(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case h := <-m.questions:
			var request []byte
			for _, id := range h.Reach {
				request = binary.BigEndian.AppendUint64(request, uint64(id))
			}
			soon, cancel := context.WithTimeout(ctx, m.settings.ElectionTimeout)
			answer, err := m.transport.Call(soon, h.To, CallLead, request)
			cancel()
			refusal := string(answer)
			if err != nil {
				refusal = "it does not answer: " + err.Error()
			}
			m.loop.run(func(l *loopState) error {
				facts := l.leadership()
				m.mu.Lock()
				defer m.mu.Unlock()
				if m.mu.succession.Answer(m.now(), facts, h, refusal) {
					l.transfer(h.To, h.Reason(m.self, 0))
				}
				return nil
			})
		}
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
	case n.Space.Verdict().DiskFull:
		return "its disk is short of space"
	}
	for id := range slices.Chunk(request, 8) {
		voter := ident.MemberID(binary.BigEndian.Uint64(id))
		if _, connected := n.Transport.Active(voter); !connected {
			return fmt.Sprintf("it is not connected with member %v", voter)
		}
	}
	// The leader knows what this member has in its log, but not what it has applied.
	soon, cancel := context.WithTimeout(ctx, n.Settings.ElectionTimeout/2)
	defer cancel()
	if n.ReadIndex(soon) != nil {
		return "it has not applied all committed entries"
	}
	return ""
}
