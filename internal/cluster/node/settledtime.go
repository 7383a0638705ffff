package node

import (
	"cmp"
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// A settled time is a cluster time at which the leader had no uncommitted entry. Every later leader has all entries
// that were made before it, and no entry that may be lost has an earlier time. So it is as good as a committed entry
// with only the time, and costs no sync. The leader sends it in its health reports, and the next leader continues from
// it. Members keep it only in memory. So their votes carry it too, for a candidate that has restarted or was cut off.
//
// The leader's present time would not do. It may be later than a renewal that is then lost, and an interim response may
// have promised the time that the lease had left at that renewal. See AssuredTTLs.

// settledTime is a settled time of the leader of a term.
type settledTime struct {
	term    ident.Term
	elapsed uint64
}

// settledIn returns the last settled time of a term that this member knows, or 0.
func (k *timekeeper) settledIn(term ident.Term) uint64 {
	if s := k.settled.Load(); s != nil && s.term == term {
		return s.elapsed
	}
	return 0
}

// learn keeps a settled time if it is the latest that this member knows.
func (k *timekeeper) learn(s settledTime) {
	for {
		old := k.settled.Load()
		outdated := old != nil && cmp.Or(cmp.Compare(s.term, old.term), cmp.Compare(s.elapsed, old.elapsed)) <= 0
		if outdated || k.settled.CompareAndSwap(old, &s) {
			return
		}
	}
}

// answersCampaign reports whether m grants or rejects a vote or a pre-vote. raft does not use the context of those.
func answersCampaign(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgVoteResp || m.GetType() == raftpb.MsgPreVoteResp
}

// addToVote gives a candidate the latest settled time, if m is the answer to its campaign.
func (k *timekeeper) addToVote(m *raftpb.Message) {
	if s := k.settled.Load(); s != nil && answersCampaign(m) {
		m.Context = binary.AppendUvarint(binary.AppendUvarint(nil, uint64(s.term)), s.elapsed)
	}
}

// learnFromVote takes the time that addToVote has added. It must see m before raft does, which may end the election.
func (k *timekeeper) learnFromVote(m *raftpb.Message) {
	if !answersCampaign(m) {
		return
	}
	r := codec.NewReader(m.GetContext())
	if term, elapsed := ident.Term(r.Uvarint()), r.Uvarint(); !r.Failed {
		k.learn(settledTime{term, elapsed})
	}
}

// settleTime records the present time if this member leads, and the time is settled. Only the loop makes entries, so
// none is made between the check and the reading of the clock.
func (l *loopState) settleTime() {
	now, leading := l.time.clusterTime()
	if leading && l.state.Appended <= l.state.Commit && l.replica.Machine().Leases().Len() > 0 {
		l.time.learn(settledTime{l.state.Term, now})
	}
}

// inheritedTime returns the settled time from which a member that has just been elected continues, or 0. That time must
// be of the term of the last inherited entry. A leader in between may have continued from an earlier time, and the
// leases that it has renewed would end early.
func (l *loopState) inheritedTime() uint64 {
	// Unwritten entries replace those of the log, so they are searched first.
	for _, e := range slices.Backward(l.lookahead.unwritten.all()) {
		if term := ident.Term(e.GetTerm()); term < l.state.Term {
			return l.time.settledIn(term)
		}
	}
	term, err := l.replica.Log().Term(l.state.Appended - 1) // the last entry is the empty one of the new term
	if err != nil {
		return 0 // the time of the log is always safe: it only lengthens leases
	}
	return l.time.settledIn(term)
}
