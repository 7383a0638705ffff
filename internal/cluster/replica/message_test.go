package replica

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// An append of an earlier term reaches a follower after its sender was elected again. The follower still catches up
// from the log.
func TestLateAppendCausesNoSnapshot(t *testing.T) {
	peers := ledCluster(t, 3)
	leader, other, follower := peers[0], peers[1], peers[2]
	must(t, leader.Propose(entry(2)))
	var late []*raftpb.Message
	delayAppends := func(m *raftpb.Message) bool {
		if m.GetType() != raftpb.MsgApp || m.GetTo() != uint64(follower.id.Member) {
			return false
		}
		late = append(late, m)
		return true
	}
	exchange(peers, delayAppends)
	leader.Transfer(other.id.Member)
	exchange(peers, delayAppends)
	other.Transfer(leader.id.Member)
	exchange(peers, delayAppends)
	if !leader.leads() || late[0].GetTerm() >= uint64(follower.term) {
		t.Fatalf("the leader has %+v, and the follower %+v", leader.State(), follower.State())
	}

	follower.deliver(late)
	exchange(peers, func(m *raftpb.Message) bool {
		if m.GetType() == raftpb.MsgSnap {
			t.Fatal("the leader sends a snapshot")
		}
		return false
	})
	if got, want := follower.log.LastIndex(), leader.log.LastIndex(); got != want {
		t.Errorf("the follower's log ends with %d, want %d", got, want)
	}
}

// The answer to a late append still tells a deposed leader of the new term.
func TestLateAppendDeposesItsSender(t *testing.T) {
	peers := ledCluster(t, 3)
	old, next := peers[0], peers[1]
	old.Transfer(next.id.Member)
	exchange(peers, func(m *raftpb.Message) bool { return m.GetTo() == uint64(old.id.Member) })
	if !old.leads() || !next.leads() {
		t.Fatalf("the old leader has %+v, and the next %+v", old.State(), next.State())
	}
	next.deliver([]*raftpb.Message{{
		Type: raftpb.MsgApp.Enum(), Term: new(uint64(old.term)),
		From: new(uint64(old.id.Member)), To: new(uint64(next.id.Member)),
	}})
	exchange(peers, func(m *raftpb.Message) bool { return m.GetType() != raftpb.MsgAppResp })
	if old.leads() {
		t.Error("the old leader still leads")
	}
}
