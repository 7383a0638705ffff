package replica

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// ledCluster returns n peers that agree on one entry. The first leads.
func ledCluster(t *testing.T, n int) []*peer {
	t.Helper()
	peers := cluster(t, n)
	must(t, peers[0].Campaign())
	swap(peers)
	must(t, peers[0].Propose(entry(1)))
	swap(peers)
	return peers
}

// outbox returns and forgets the messages that p has ready. It does no work on the disk.
func (p *peer) outbox() []*raftpb.Message {
	p.take()
	sent := p.sent
	p.sent = nil
	return sent
}

// deliver gives p those of the messages that are addressed to it.
func (p *peer) deliver(ms []*raftpb.Message) {
	p.t.Helper()
	for _, m := range ms {
		if m.GetTo() == uint64(p.id.Member) {
			must(p.t, p.Receive(m))
		}
	}
	p.take()
}

// readRequest returns the request of p for a read index.
func (p *peer) readRequest() *raftpb.Message {
	p.t.Helper()
	p.ReadIndex(7)
	sent := p.outbox()
	if len(sent) != 1 || sent[0].GetType() != raftpb.MsgReadIndex {
		p.t.Fatalf("a request for a read index is %v", sent)
	}
	return sent[0]
}

// answersAtOnce gives p a request, and reports whether it answers without hearing from another member.
func (p *peer) answersAtOnce(request *raftpb.Message) bool {
	p.t.Helper()
	must(p.t, p.Receive(request))
	p.take()
	return slices.ContainsFunc(p.sent, func(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgReadIndexResp })
}

// wantRead checks that p has got one read index, which is the leader's commit index.
func (p *peer) wantRead(leader *peer) {
	p.t.Helper()
	if got, want := p.Reads(), []Read{{7, leader.State().Commit}}; !slices.Equal(got, want) {
		p.t.Errorf("the read indexes are %v, not %v", got, want)
	}
}

// reconfigure changes one member in the configuration of all peers, without an entry.
func reconfigure(peers []*peer, transition raftpb.ConfChangeTransition, kind raftpb.ConfChangeType, p *peer) {
	p.t.Helper()
	for _, each := range peers {
		each.configured(each.raw.ApplyConfChange(&raftpb.ConfChangeV2{Transition: &transition,
			Changes: []*raftpb.ConfChangeSingle{{Type: &kind, NodeId: new(uint64(p.id.Member))}}}))
	}
	swap(peers)
}

// TestFollowerReadTakesTwoMessages tests that with two or three voters, the leader sends nothing but the answer.
func TestFollowerReadTakesTwoMessages(t *testing.T) {
	for _, n := range []int{2, 3} {
		peers := ledCluster(t, n)
		leader, follower := peers[0], peers[1]
		must(t, leader.Receive(follower.readRequest()))
		sent := leader.outbox()
		follower.deliver(sent)
		follower.wantRead(leader)
		if sent = append(sent, follower.outbox()...); len(sent) != 1 {
			t.Errorf("with %d voters, the request is followed by %v", n, sent)
		}
	}
}

// TestFollowerReadNeedsMajority tests R5: the leader answers at once only if it and the follower are a majority in its
// term. All other requests are answered after heartbeats.
func TestFollowerReadNeedsMajority(t *testing.T) {
	learner := func(i int) func([]*peer) {
		return func(peers []*peer) {
			reconfigure(peers, raftpb.ConfChangeTransitionAuto, raftpb.ConfChangeAddLearnerNode, peers[i])
		}
	}
	for _, c := range []struct {
		name    string
		members int
		prepare func([]*peer)
		alter   func(*raftpb.Message)
		atOnce  bool
	}{
		{name: "four voters", members: 4},
		{name: "five voters", members: 5},
		{name: "a learner asks", members: 4, prepare: learner(1)},
		{name: "a voter asks beside a learner", members: 4, prepare: learner(3), atOnce: true},
		{name: "a joint configuration", members: 3, prepare: func(peers []*peer) {
			reconfigure(peers, raftpb.ConfChangeTransitionJointExplicit, raftpb.ConfChangeRemoveNode, peers[1])
		}},
		{name: "an earlier term", members: 3, alter: func(m *raftpb.Message) { *m.LogTerm-- }},
		{name: "an older release asks", members: 3, alter: func(m *raftpb.Message) { m.LogTerm, m.Commit = nil, nil }},
	} {
		t.Run(c.name, func(t *testing.T) {
			peers := ledCluster(t, c.members)
			leader, follower := peers[0], peers[1]
			if c.prepare != nil {
				c.prepare(peers)
			}
			request := follower.readRequest()
			if c.alter != nil {
				c.alter(request)
			}
			if got := leader.answersAtOnce(request); got != c.atOnce {
				t.Errorf("answered at once: %v", got)
			}
			swap(peers)
			follower.wantRead(leader)
		})
	}
}

// TestFollowerReadAtOlderLeader tests that raft alone answers the request, as it does in older releases.
func TestFollowerReadAtOlderLeader(t *testing.T) {
	peers := ledCluster(t, 3)
	must(t, peers[0].raw.Step(peers[1].readRequest()))
	swap(peers)
	peers[1].wantRead(peers[0])
}

// TestFollowerReadAtDeposedLeader tests that a leader that does not know of its successor leaves a request of the later
// term unanswered. Its commit index lacks a committed entry.
func TestFollowerReadAtDeposedLeader(t *testing.T) {
	peers := ledCluster(t, 3)
	old, follower, next := peers[0], peers[1], peers[2]
	must(t, follower.raw.ForgetLeader())
	must(t, next.Campaign())
	swap(peers, old)
	must(t, next.Propose(entry(2)))
	swap(peers, old)
	if s := old.State(); s.Role != raft.StateLeader || s.Commit >= follower.State().Commit {
		t.Fatalf("the old leader has %+v, the follower %+v", s, follower.State())
	}
	request := follower.readRequest()
	request.To = new(uint64(old.id.Member))
	if old.answersAtOnce(request) {
		t.Error("the old leader answers")
	}
	swap(peers)
	if reads := follower.Reads(); len(reads) != 0 {
		t.Errorf("the follower got %v", reads)
	}
}

// TestFollowerReadAtNewLeader tests that a new leader answers only after a commit in its own term. Until then it does
// not know that its predecessor has committed the last entry.
func TestFollowerReadAtNewLeader(t *testing.T) {
	peers := ledCluster(t, 3)
	old, follower, next := peers[0], peers[1], peers[2]
	exchange := func(from, to *peer) {
		from.settle()
		to.deliver(from.outbox())
	}
	must(t, old.Propose(entry(2)))
	old.settle()
	appends := old.outbox()
	follower.deliver(appends)
	next.deliver(appends)
	exchange(follower, old)
	must(t, follower.raw.ForgetLeader())
	next.settle()
	must(t, next.Campaign())
	for range 2 { // the pre-vote and the vote
		exchange(next, follower)
		exchange(follower, next)
	}
	exchange(next, follower)
	if s := next.State(); s.Role != raft.StateLeader || s.Commit >= old.State().Commit {
		t.Fatalf("the new leader has %+v, the old one %+v", s, old.State())
	}
	if next.answersAtOnce(follower.readRequest()) {
		t.Error("the new leader answers before its first commit")
	}
	swap(peers, old)
	follower.wantRead(next)
}

// TestFollowerReadDuringHandover tests that a request which the leader gets after its vote for the successor is dropped.
func TestFollowerReadDuringHandover(t *testing.T) {
	peers := ledCluster(t, 3)
	old, follower, next := peers[0], peers[1], peers[2]
	old.Transfer(next.id.Member)
	swap(peers, follower)
	if next.State().Role != raft.StateLeader || old.answersAtOnce(follower.readRequest()) {
		t.Errorf("the old leader sends %v, and the successor has %+v", old.sent, next.State())
	}
}

// TestFollowerReadAfterLostAppend tests that a read does not wait for a tick if the follower has missed the commit index,
// or the entry too. The follower commits only what it has.
func TestFollowerReadAfterLostAppend(t *testing.T) {
	for _, hasEntry := range []bool{true, false} {
		t.Run(fmt.Sprint("has the entry: ", hasEntry), func(t *testing.T) {
			peers := ledCluster(t, 3)
			leader, follower := peers[0], peers[1]
			must(t, leader.Propose(entry(2)))
			if hasEntry {
				leader.settle()
				follower.deliver(leader.sent)
				follower.settle()
				leader.deliver(follower.outbox())
			}
			swap(peers, follower)
			must(t, leader.Receive(follower.readRequest()))
			follower.deliver(leader.outbox())
			follower.wantRead(leader)
			if committed := follower.State().Commit == leader.State().Commit; committed != hasEntry {
				t.Errorf("after one round trip the follower has %+v, the leader %+v", follower.State(), leader.State())
			}
			swap(peers)
			if !slices.Equal(follower.applied, []uint64{1, 2}) {
				t.Errorf("the follower has applied %v", follower.applied)
			}
		})
	}
}

// TestFollowerReadWithStalledLeader tests that a leader whose log stalls answers with what the followers have committed.
func TestFollowerReadWithStalledLeader(t *testing.T) {
	peers := ledCluster(t, 3)
	leader, follower := peers[0], peers[1]
	must(t, leader.Propose(entry(2)))
	appends := leader.outbox()
	for _, p := range peers[1:] {
		p.deliver(appends)
		p.settle()
		leader.deliver(p.outbox())
	}
	if s := leader.State(); s.Commit <= s.Last || !leader.answersAtOnce(follower.readRequest()) {
		t.Fatalf("the leader has %+v and sends %v", s, leader.sent)
	}
	follower.deliver(leader.outbox())
	follower.wantRead(leader)
}
