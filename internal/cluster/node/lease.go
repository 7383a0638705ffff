package node

import (
	"errors"
	"time"

	"go.etcd.io/raft/v3"

	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
)

// Cluster time is the clock of lease deadlines. Each entry carries it, and a new leader continues it from the last
// applied entry, so all members agree on it. The leader's tasks (package leadertask) use these methods.

// Leases returns the table of leases, for readers.
func (n *Node) Leases() *lease.Table { return n.Replica.Machine().Leases() }

// ClusterTime returns the cluster time in nanoseconds. leading reports that this member leads and its tasks have begun.
// Then the result is the time that a new entry would carry. Otherwise it is the time of the last applied entry.
func (n *Node) ClusterTime() (elapsed uint64, leading bool) {
	applied := n.applied.Load().Elapsed
	if l := n.leading.Load(); l != nil && l.ready && !n.Trust.atLeast(Accused) {
		return max(applied, l.elapsed(n.now())), true
	}
	return applied, false
}

// LogTime asks for the cluster time to be logged. If this member leads and its last entry is older
// than 250 ms, the loop makes an entry that carries only the time. If LogTime is called every 250
// ms, a change of the leader loses less than 500 ms of cluster time. LogTime does not wait.
func (n *Node) LogTime() {
	if !n.queue.timeWanted.Swap(true) {
		n.loop.signal()
	}
}

// logTime proposes an entry without commands, if LogTime has asked for one and
// this leader has made no entry lately. It records the clock of lease
// deadlines, which the next leader continues from the log.
func (l *loopState) logTime() error {
	if !l.node.queue.timeWanted.Swap(false) || l.state.Role != raft.StateLeader || !l.pacer.mayLogTime(l.node.now()) {
		return nil
	}
	if _, leading := l.node.ClusterTime(); !leading {
		return nil
	}
	err := l.node.Replica.Propose(command.AppendEntry(nil, &command.Entry{Elapsed: l.elapsed(), Wall: l.node.Clock.Wall().UnixNano()}))
	if err != nil && !errors.Is(err, raft.ErrProposalDropped) {
		return err
	}
	l.pacer.lastEntry = l.node.now()
	return l.dispatch()
}

// ApplyTime returns how long the applier has been busy since the start.
func (n *Node) ApplyTime() time.Duration { return time.Duration(n.applier.busy.Load()) }
