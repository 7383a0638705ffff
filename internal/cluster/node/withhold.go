package node

import (
	"go.etcd.io/raft/v3/raftpb"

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

// hasRoomFor reports whether a message may be given to raft, and counts its entries; see space.Entries.
func (l *loopState) hasRoomFor(m *transport.Message) bool {
	if m.Raft.GetType() != raftpb.MsgApp {
		return true
	}
	s := l.space
	switch v := s.Verdict(); v.Entries {
	case space.NoEntries, space.MeteredEntries:
		if v.Entries == space.NoEntries || s.entryBytes.Add(-int64(m.Size())) <= 0 {
			s.missed.Store(true)
			return false
		}
	case space.EntriesToCatchUp:
		// The entries arrive faster than the disk shows their effect, so their keys are charged in advance.
		bytes := l.caughtUpBytes + uint64(m.Size()) + uint64(keyBytesOf(m.Raft.GetEntries()))
		if bytes > uint64(v.CatchUpBytes) {
			return false
		}
		l.caughtUpBytes = bytes
	case space.AllEntries:
		l.caughtUpBytes = 0
		s.missed.Store(false)
	}
	return true
}

// keyBytesOf returns the most disk space that the puts in these entries need apart from their values. Each may create a
// key, which takes about as much as its deletion, and has room for that set aside.
func keyBytesOf(entries []*raftpb.Entry) int64 {
	var keys machine.KeySizes
	var entry command.Entry
	for _, e := range entries {
		if entry.Decode(e.GetData()) != nil {
			continue // it has no commands, or the machine reports it
		}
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
	}
	return 2 * keys.DeletionBytes(0)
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
