package node

import (
	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/cluster/space"
	"holdfast/internal/cluster/transport"
)

// An unhealthy member drops some of raft's messages, so that the majority goes on without it. That is safe, because the
// network may lose any message. It always answers requests for its vote.

// withholds reports whether a message of this member must not be sent.
func (l *loopState) withholds(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgHeartbeat, raftpb.MsgApp, raftpb.MsgPreVote, raftpb.MsgVote:
		return l.node.monitor.withdraws.Load()
	case raftpb.MsgHeartbeatResp: // each would make the leader send entries or a snapshot again
		return l.node.Space.Verdict().Entries == space.NoEntries
	}
	return false
}

// hasRoomFor reports whether a message may be given to raft, and counts its entries; see space.Entries.
func (l *loopState) hasRoomFor(m *transport.Message) bool {
	if m.Raft.GetType() != raftpb.MsgApp {
		return true
	}
	s := &l.node.Space
	switch v := s.Verdict(); v.Entries {
	case space.NoEntries:
		return false
	case space.MeteredEntries:
		return s.entryBytes.Add(-int64(m.Size())) > 0
	case space.EntriesToCatchUp:
		if l.caughtUpBytes+uint64(m.Size()) > uint64(v.CatchUpBytes) {
			return false
		}
		l.caughtUpBytes += uint64(m.Size())
	case space.AllEntries:
		l.caughtUpBytes = 0
	}
	return true
}
