package node

import (
	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/cluster/health"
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
		return l.node.Space.pausesLog()
	}
	return false
}

// catchUpSlack is how many bytes of entries a member catches up with even if no space is free. The log is preallocated.
const catchUpSlack = 256 << 10

// hasRoomFor reports whether a message may be given to raft. A member with a full disk that the quorum needs again may
// have missed more entries than fit. It spends only a part of its reserve on them, so that it stays up and can vote.
func (l *loopState) hasRoomFor(m *transport.Message) bool {
	s := &l.node.Space
	switch {
	case m.Raft.GetType() != raftpb.MsgApp:
	case s.Excused() && !s.alarmed():
		return s.entryBytes.Add(-int64(m.Size())) > 0
	case !s.leftBehind() || s.alarmed():
		l.caughtUpBytes = 0
	case l.caughtUpBytes+uint64(m.Size()) > s.free.Load()/2+catchUpSlack:
		return false
	default:
		l.caughtUpBytes += uint64(m.Size())
	}
	return true
}

// Excused reports whether the disk is full and that is no reason for an alarm, because a majority has room.
func (s *Space) Excused() bool { return s.low.Load() && s.node.monitor.dispensable.Load() }

// pausesLog reports whether the member takes no entries. During an alarm it does: they are few, and one of them may be the
// compaction that frees its disk.
func (s *Space) pausesLog() bool { return s.Excused() && s.spent() && !s.alarmed() }

// spent reports whether the disk is full and the member has used up its entryBytes. Until then it keeps up and serves
// its clients, as etcd does while its files have room. A member that starts with a full disk has none.
func (s *Space) spent() bool { return s.low.Load() && s.entryBytes.Load() <= 0 }

// leftBehind reports whether the disk is full, and the others have gone on writing without this member.
func (s *Space) leftBehind() bool {
	state, _ := s.node.Health()
	return s.low.Load() && state.Fault == health.DiskFull && state.TurnsAway
}

// ample reports whether the disk has three times its reserve free, and half the size of the store. The files of two
// members differ by less, so when equal disks fill together, the first full one raises the alarm.
func (s *Space) ample() bool {
	return !s.low.Load() && s.spareBytes.Load() > int64(s.node.MinFreeBytes+s.storeBytes.Load()/2)
}

// snapshotReserve returns how many bytes an arriving snapshot must leave free. A member that was left behind gets one only
// when it is needed, and may then use half of what it has.
func (s *Space) snapshotReserve() uint64 {
	if s.leftBehind() {
		return min(s.node.MinFreeBytes, s.free.Load()/2+1)
	}
	return s.node.MinFreeBytes
}
