package replica

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"holdfast/internal/lib/ident"
)

// A read index needs a majority that was in the leader's term after the read began (R5). raft finds one with a round of
// heartbeats. With at most three voters, the follower that asks and the leader are already a majority, so the leader
// answers at once. docs/dev/design/0015-follower-reads.md has the argument.
//
// For that, a follower's MsgReadIndex has its term in LogTerm and its commit index in Commit. raft ignores both fields
// of this message.

// Read is the answer to a ReadIndex with the same Context. Any state at Index or later satisfies
// the reads that wait for it.
type Read struct {
	Context uint64
	Index   ident.Index
}

// ReadIndex asks for an index at which the reads that began before the call are linearizable. The answer comes from
// Reads, with the same context. Use each context only once, so that an answer to an earlier attempt is not
// taken for this one (etcd#20418). The answer may never come; the caller then asks again.
func (r *Replica) ReadIndex(context uint64) {
	data := binary.BigEndian.AppendUint64(nil, context)
	switch s := r.raw.BasicStatus(); {
	case s.RaftState == raft.StateFollower && s.Lead != raft.None:
		r.work = append(r.work, &Send{[]*raftpb.Message{{Type: raftpb.MsgReadIndex.Enum(), From: new(s.ID), To: new(s.Lead),
			LogTerm: new(s.GetTerm()), Commit: new(s.GetCommit()), Entries: []*raftpb.Entry{{Data: data}}}}})
	case r.knowsCommit(s):
		r.raw.ReadIndex(data)
	}
}

// Reads returns the answers to ReadIndex that have arrived since the last call.
func (r *Replica) Reads() []Read {
	reads := r.reads
	r.reads = nil
	return reads
}

// knowsCommit reports whether this member, if it leads, may answer how far the cluster has
// committed. It may once an entry of its own term is committed (Raft thesis, section 6.4). raft
// checks that itself, except for a leader that is the only voter. After a restart, such a leader
// would answer with the commit index of its hard state, which lags behind what it has acknowledged.
func (r *Replica) knowsCommit(s raft.BasicStatus) bool {
	if s.RaftState != raft.StateLeader || !r.singleVoter {
		return true
	}
	term, err := r.log.Term(ident.Index(s.GetCommit()))
	return err == nil && uint64(term) == s.GetTerm()
}

// answersRead answers m if it is a request for a read index that needs no round of heartbeats, and reports whether it did.
func (r *Replica) answersRead(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgReadIndex || !r.majorityWith(m.GetFrom()) {
		return false
	}
	s := r.raw.BasicStatus()
	// The applied entry shows a commit in this term without a look at the log, whose disk may stall.
	inTerm := m.GetLogTerm() == s.GetTerm() && uint64(r.storage.applied.Term) == s.GetTerm()
	if s.RaftState != raft.StateLeader || !inTerm {
		return false
	}
	out := []*raftpb.Message{{Type: raftpb.MsgReadIndexResp.Enum(), From: new(s.ID), To: m.From, Term: new(s.GetTerm()),
		Index: new(s.GetCommit()), Entries: m.GetEntries()}}
	if m.GetCommit() < s.GetCommit() {
		// The append that the read waits for may be lost, or queued behind large entries.
		out = append(out, r.heartbeat(s, m.GetFrom()))
	}
	r.work = append(r.work, &Send{out})
	return true
}

// majorityWith reports whether this member and another one are a majority of the voters, outside a joint configuration.
func (r *Replica) majorityWith(other uint64) bool {
	return len(r.voters) <= 3 && !r.state.Joint && r.state.Voter && other != uint64(r.id) && slices.Contains(r.voters, other)
}

// heartbeat returns the leader's heartbeat for one follower; raft can only send one to all. It commits no more than the
// follower is known to have. The follower's answer makes raft send what is missing.
func (r *Replica) heartbeat(s raft.BasicStatus, to uint64) *raftpb.Message {
	var match uint64
	r.raw.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == to {
			match = p.Match
		}
	})
	return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(s.ID), To: new(to), Term: new(s.GetTerm()), Commit: new(min(match, s.GetCommit()))}
}
