package node

import (
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cluster/space"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/storage/store"
)

// An unhealthy member drops some of raft's messages, so that the majority goes on without it. That is safe, because the
// network may lose any message. It always answers requests for its vote.

// withholds reports whether a message of this member must not be sent.
func (l *loopState) withholds(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgHeartbeat, raftpb.MsgApp, raftpb.MsgPreVote, raftpb.MsgVote:
		return l.monitor.withdraws.Load()
	case raftpb.MsgHeartbeatResp: // each would make the leader send entries or a snapshot again
		return l.space.Verdict().Entries == space.NoEntries
	}
	return false
}

// hasRoomFor reports whether a message may be given to raft, and counts its entries; see space.Entries. It may remove
// entries from the end of the message.
func (l *loopState) hasRoomFor(m *transport.Message) bool {
	if m.Raft.GetType() != raftpb.MsgApp {
		return true
	}
	s := l.space
	disk := s.disk.Load()
	switch v := s.verdictOn(disk); v.Entries {
	case space.NoEntries:
		return false
	case space.MeteredEntries:
		return s.entryBytes.Add(-int64(m.Size())) > 0
	case space.EntriesToCatchUp:
		if disk != nil && disk.Applied >= uint64(l.replica.Commit()) {
			l.catchUp.Measured(v)
		}
		offered := len(m.Raft.GetEntries())
		if offered == 0 {
			return true
		}
		taken := l.entriesThatFit(m.Raft, v)
		s.cutShort.Store(taken < offered)
		// The leader could have sent the shorter message itself. The answer to an empty one would make it send the
		// entries again at once.
		m.Raft.Entries = m.Raft.Entries[:taken]
		return taken > 0
	case space.AllEntries:
		l.catchUp = space.CatchUp{}
		s.cutShort.Store(false)
	}
	return true
}

// entriesThatFit charges the entries of an append message up to the first that does not fit, and returns their number.
func (l *loopState) entriesThatFit(m *raftpb.Message, v space.Verdict) int {
	for i, e := range m.GetEntries() {
		limited := l.catchUp.Limits(v, e.GetIndex() <= m.GetCommit())
		if limited && !l.catchUp.Take(v, int64(proto.Size(e)), deletionBytesOf(e)) {
			return i
		}
	}
	return len(m.GetEntries())
}

// deletionBytesOf returns the most disk space that the deletion of the keys takes that an entry puts.
func deletionBytesOf(e *raftpb.Entry) int64 {
	var entry command.Entry
	if entry.Decode(e.GetData()) != nil {
		return 0 // it has no commands, or the machine reports it
	}
	var keys machine.KeySizes
	for _, c := range entry.Commands {
		switch c.Kind {
		case command.KindPut:
			put, _, _ := command.DecodePut(c.Payload)
			addPuts(&keys, []command.Op{{Put: &put}})
		case command.KindTxn:
			txn, _, _ := command.DecodeTxn(c.Payload)
			addPuts(&keys, []command.Op{{Txn: &txn}})
		}
	}
	return keys.DeletionBytes(0)
}

// addPuts adds the keys that ops put, in all branches, as if each had a lease.
func addPuts(keys *machine.KeySizes, ops []command.Op) {
	for _, op := range ops {
		switch {
		case op.Put != nil:
			keys.Keys++
			keys.Bytes += store.KeyWeight(len(op.Put.Key))
			keys.LeasedKeys, keys.LeasedBytes = keys.Keys, keys.Bytes
		case op.Txn != nil:
			addPuts(keys, op.Txn.Success)
			addPuts(keys, op.Txn.Failure)
		}
	}
}
