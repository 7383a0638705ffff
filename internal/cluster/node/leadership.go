package node

import (
	"context"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.uber.org/zap"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
)

// transferTimeout is the longest time that a member waits for another leader when it stops or its disk has failed.
const transferTimeout = 500 * time.Millisecond

// pickTransferee returns a connected voter whose log reaches at least the index least. Of those that are fit to lead, it
// is the one with the highest priority, and then the longest log. If none is fit, it is the one with the longest log.
// It skips members for which exclude returns true and members with a CORRUPT alarm.
func (l *loopState) pickTransferee(exclude func(ident.MemberID) bool, least ident.Index) (id ident.MemberID, found bool) {
	l.progress = l.node.Replica.Followers(l.progress[:0])
	var best ident.Index
	var highest int
	for _, f := range l.progress {
		if f.Learner || f.State == replica.Snapshotting || f.Match < least || exclude != nil && exclude(f.ID) || l.node.HasCorruptAlarm(f.ID) {
			continue
		}
		if _, connected := l.node.Transport.Active(f.ID); !connected && !f.Active {
			continue
		}
		priority := math.MinInt
		if l.fitToLead(f) {
			priority = l.node.priorityOf(f.ID)
		}
		if !found || priority > highest || priority == highest && f.Match > best {
			id, best, highest, found = f.ID, f.Match, priority, true
		}
	}
	return id, found
}

// HasCorruptAlarm reports whether a CORRUPT alarm is raised for a member. Such a member would not accept leadership.
func (n *Node) HasCorruptAlarm(id ident.MemberID) bool {
	return slices.Contains(n.Replica.Machine().Alarms(), machine.Alarm{Member: id, Type: command.AlarmCorrupt})
}

// transferIfCorrupt hands leadership over if this member has a CORRUPT alarm against it or is in quarantine. It is
// called with every tick, so it tries again until another member leads.
func (l *loopState) transferIfCorrupt() {
	if !l.node.trust.atLeast(Accused) || l.state.Role != raft.StateLeader || l.state.Transferee != 0 {
		return
	}
	if to, found := l.pickTransferee(nil, 0); found {
		l.node.Logger.Info("transferring leadership because this member's state is not trusted", zap.Stringer("to", to))
		l.node.Replica.Transfer(to)
	}
}

// TransferLeadership makes another member the leader and returns when it leads. It must be called on the leader. The
// errors are ErrNotLeader, ErrBadLeaderTransferee if the other member is not a voter, ErrTimeoutLeaderTransfer if it
// does not lead before ctx or the request timeout ends, and ErrStopped.
func (n *Node) TransferLeadership(ctx context.Context, to ident.MemberID) error {
	if s := n.Status(); !s.Leading {
		return ErrNotLeader
	}
	if !slices.ContainsFunc(n.Replica.Machine().Members(), func(m member.Member) bool { return m.ID == to && !m.Learner }) {
		return ErrBadLeaderTransferee
	}
	if to == n.Identity.Member {
		return nil
	}
	timeout := n.Clock.NewTimer(n.requestTimeout())
	defer timeout.Stop()
	n.runOnLoop(func(l *loopState) error {
		l.node.Replica.Transfer(to)
		return nil
	})
	for {
		changed := n.LeaderChanged()
		if n.Status().Leader == to {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ErrTimeoutLeaderTransfer
		case <-timeout.C():
			return ErrTimeoutLeaderTransfer
		case <-n.stop:
			return ErrStopped
		case <-n.failed:
			return ErrStopped
		}
	}
}

// LeaderChanged returns a channel that is closed when the term or the leader known to this member
// next changes. To miss no change, call it before Status.
func (n *Node) LeaderChanged() <-chan struct{} { return *n.leaderChanged.Load() }

// transferBeforeStop lets another member lead before this one stops, so that clients do not wait for an election.
func (n *Node) transferBeforeStop() {
	if s := n.Status(); !s.Leading || s.SoleVoter {
		return
	}
	timeout := n.Clock.NewTimer(min(transferTimeout, n.ElectionTimeout))
	defer timeout.Stop()
	n.runOnLoop(func(l *loopState) error {
		if to, found := l.pickTransferee(nil, 0); found {
			l.node.Logger.Info("transferring leadership before this member stops", zap.Stringer("to", to))
			l.node.Replica.Transfer(to)
		}
		return nil
	})
	for {
		changed := n.LeaderChanged()
		if s := n.Status(); !s.Leading && s.Leader != 0 {
			return
		}
		select {
		case <-changed:
		case <-timeout.C():
			return
		case <-n.failed:
			return
		}
	}
}

// transferAfterFailure lets another member lead after this one's disk has failed. Nothing is
// appended, applied or acknowledged any more (node.N4), but messages are still sent and received.
func (l *loopState) transferAfterFailure(ticks <-chan time.Time) {
	l.failing = true
	to, found := l.pickTransferee(nil, 0)
	if l.state.Role != raft.StateLeader || !found {
		return
	}
	l.node.Logger.Info("transferring leadership because this member has failed", zap.Stringer("to", to))
	l.node.Replica.Transfer(to)
	until := l.node.now() + min(transferTimeout, l.node.ElectionTimeout)
	for l.state.Role == raft.StateLeader && l.node.now() < until {
		l.urgent, l.data, _ = l.node.inbox.take(l.urgent, l.data)
		for _, m := range append(l.urgent, l.data...) {
			if err := l.receive(m); err != nil {
				return
			}
		}
		if err := l.dispatch(); err != nil {
			return
		}
		select {
		case <-ticks:
			l.node.Replica.Tick()
		case <-l.node.loop.wake:
		}
	}
}

// transferIfDiskSlow hands leadership over when a sync of the log takes longer than half an
// election timeout. The successor must have the whole log on its disk. That shows that this
// member's disk is slow, and not that the load is high.
func (l *loopState) transferIfDiskSlow() {
	began := l.node.writer.writeStarted.Load()
	if began == 0 || l.state.Role != raft.StateLeader || l.state.Transferee != 0 || l.node.now()-time.Duration(began) <= l.node.ElectionTimeout/2 {
		return
	}
	if to, found := l.pickTransferee(nil, l.state.Last); found {
		l.node.Logger.Warn("transferring leadership because the disk is slow", zap.Duration("sync", l.node.now()-time.Duration(began)), zap.Stringer("to", to))
		l.node.Replica.Transfer(to)
	}
}

// advanceElectionTicks brings the first election forward (--initial-election-tick-advance). When a starting member is
// connected to a majority, its raft clock jumps to two ticks before the election timeout.
func (l *loopState) advanceElectionTicks() {
	if l.ticksAdvanced || l.state.Leader != 0 || l.node.now()-l.started > tickAdvanceWindow {
		l.ticksAdvanced = true
		return
	}
	connected, voters := 0, l.node.Replica.Machine().ConfState().GetVoters()
	for _, id := range voters {
		if _, ok := l.node.Transport.Active(ident.MemberID(id)); ok || ident.MemberID(id) == l.node.Identity.Member {
			connected++
		}
	}
	if connected <= len(voters)/2 {
		return
	}
	l.ticksAdvanced = true
	for range max(0, int(l.node.ElectionTimeout/l.node.TickInterval)-2) {
		l.node.Replica.Tick()
	}
}

// tickAdvanceWindow is how long after the start the first election may be brought forward.
const tickAdvanceWindow = 5 * time.Second
