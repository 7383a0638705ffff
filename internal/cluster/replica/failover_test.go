package replica

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
)

func samePriority(ident.MemberID) int { return 0 }

// TestFailoverTiming ends leaders under random conditions: the followers have logs of different
// lengths, notice at different moments, and their messages take different times. With short delays
// one election is enough. With delays that can split the votes, there is still a leader before the
// election timeout.
func TestFailoverTiming(t *testing.T) {
	const tick = 100 * time.Millisecond
	rounds := 60
	if testing.Short() {
		rounds = 10
	}
	for _, size := range []int{3, 5} {
		rng := rand.New(rand.NewPCG(uint64(size), 1))
		peers := cluster(t, size)
		must(t, peers[0].Campaign())
		swap(peers)
		for round := range rounds {
			old := peers[slices.IndexFunc(peers, (*peer).leads)]
			rest := slices.DeleteFunc(slices.Clone(peers), func(p *peer) bool { return p == old })
			term := old.State().Term
			var behind []*peer
			for i := range rng.IntN(3) {
				behind = append(behind, rest[rng.IntN(len(rest))])
				must(t, old.Propose(entry(uint64(round*10+i+1))))
				swap(peers, behind...)
			}
			latency, far := 5, round%3 == 2
			if far {
				latency = 60
			}
			notices, phase := map[*peer]int{}, map[*peer]int{}
			for _, p := range rest {
				notices[p], phase[p] = 1+rng.IntN([]int{1, 10, 150}[rng.IntN(3)]), rng.IntN(100)
			}
			arriving := map[int][]*raftpb.Message{}
			last := map[[2]uint64]int{} // keeps the messages between two members in order
			ms := 1
			for ; ms < 900 && !slices.ContainsFunc(rest, (*peer).leads); ms++ {
				for _, p := range rest {
					for _, m := range arriving[ms] {
						if m.GetTo() == uint64(p.id.Member) {
							must(t, p.Receive(m))
						}
					}
					if ms == notices[p] {
						p.Gone(old.id.Member, samePriority)
					}
					if ms%100 == phase[p] {
						p.Tick()
					}
					p.ReleaseVotes(time.Duration(ms)*time.Millisecond, tick)
					p.settle()
					for _, m := range p.sent {
						way := [2]uint64{m.GetFrom(), m.GetTo()}
						last[way] = max(last[way], ms+1+rng.IntN(latency))
						arriving[last[way]] = append(arriving[last[way]], m)
					}
					p.sent = nil
				}
			}
			i := slices.IndexFunc(rest, (*peer).leads)
			if i < 0 {
				t.Fatalf("%d members, round %d: no leader after %d ms", size, round, ms)
			}
			if now := rest[i].State().Term; !far && (now != term+1 || ms > 300) {
				t.Errorf("%d members, round %d: %d elections in %d ms", size, round, now-term, ms)
			}
			for range 3 {
				rest[i].Tick()
				swap(peers)
			}
		}
	}
}

// If the votes split after all, the candidates try again without waiting for the election timeout.
func TestFailoverAfterSplitVote(t *testing.T) {
	peers := cluster(t, 3)
	old, rest := peers[0], peers[1:]
	must(t, old.Campaign())
	swap(peers)
	for _, p := range rest {
		p.Gone(old.id.Member, samePriority)
	}
	swap(peers, old)
	for _, p := range rest { // both have waited long enough before either hears of the other's candidacy
		p.ReleaseVotes(1, time.Second)
		p.ReleaseVotes(time.Hour, time.Second)
		if p.settle(); p.State().Role != raft.StateCandidate {
			t.Fatalf("member %v is %v", p.id.Member, p.State().Role)
		}
	}
	swap(peers, old)
	for _, p := range rest {
		p.ReleaseVotes(time.Hour, time.Second)
	}
	swap(peers, old)
	if !slices.ContainsFunc(rest, (*peer).leads) {
		t.Error("nobody leads")
	}
}

// Followers that tick at the same moments often reach their election timeouts together. One election is still enough.
func TestTimeoutsInStep(t *testing.T) {
	const tick = 100 * time.Millisecond
	peers := cluster(t, 3)
	must(t, peers[0].Campaign())
	swap(peers)
	now := time.Duration(0)
	for round := range 100 {
		old := peers[slices.IndexFunc(peers, (*peer).leads)]
		rest := slices.DeleteFunc(slices.Clone(peers), func(p *peer) bool { return p == old })
		term := old.State().Term
		for step := 0; !slices.ContainsFunc(rest, (*peer).leads); step++ {
			if step > 1000 {
				t.Fatalf("round %d: no leader", round)
			}
			now += tick / 10
			for _, p := range rest {
				if step%10 == 0 {
					p.Tick()
				}
				p.ReleaseVotes(now, tick)
				p.settle()
			}
			for i, p := range rest { // the messages of the two cross each other
				for _, m := range p.sent {
					if other := rest[1-i]; m.GetTo() == uint64(other.id.Member) {
						must(t, other.Receive(m))
					}
				}
				p.sent = nil
			}
		}
		leader := rest[slices.IndexFunc(rest, (*peer).leads)]
		if elections := leader.State().Term - term; elections != 1 {
			t.Fatalf("round %d: %d elections", round, elections)
		}
		for range 2 {
			leader.Tick()
			swap(peers)
		}
	}
}

// An abstaining member votes at once when its leader is gone, but does not stand.
func TestFailoverWithAbstention(t *testing.T) {
	for quiet := 1; quiet <= 2; quiet++ {
		peers := cluster(t, 3)
		old, other := peers[0], peers[3-quiet]
		must(t, old.Campaign())
		swap(peers)
		peers[quiet].Abstain(true)
		for _, p := range peers[1:] {
			p.Gone(old.id.Member, samePriority)
		}
		for now := time.Duration(1); now < time.Second; now += 100 * time.Millisecond {
			for _, p := range peers[1:] {
				p.ReleaseVotes(now, time.Second)
			}
			swap(peers, old)
		}
		if !other.leads() {
			t.Errorf("member %d does not lead", 3-quiet)
		}
	}
}

// A follower that is wrong about the end of its leader causes no election, and follows that leader again.
func TestFailoverOfMistakenFollower(t *testing.T) {
	peers := ledCluster(t, 3)
	leader, mistaken := peers[0], peers[1]
	term := leader.State().Term
	if !mistaken.Gone(leader.id.Member, samePriority) {
		t.Fatal("the follower begins no failover")
	}
	for _, now := range []time.Duration{1, time.Hour} {
		swap(peers)
		mistaken.ReleaseVotes(now, time.Second)
	}
	leader.Tick()
	swap(peers)
	if s := mistaken.State(); !leader.leads() || s.Term != term || s.Leader != leader.id.Member {
		t.Errorf("the leader has %+v, the follower %+v", leader.State(), s)
	}
}

// A follower with a shorter log leaves the election to the one with the longest, whatever their priorities are.
func TestFailoverRanksByLog(t *testing.T) {
	peers := ledCluster(t, 3)
	old, longest, shorter := peers[0], peers[1], peers[2]
	must(t, old.Propose(entry(2)))
	swap(peers, shorter)
	prefersShorter := func(id ident.MemberID) int {
		if id == shorter.id.Member {
			return 1
		}
		return 0
	}
	longest.Gone(old.id.Member, prefersShorter)
	shorter.Gone(old.id.Member, prefersShorter)
	swap(peers, old)
	longest.ReleaseVotes(1, time.Second)
	swap(peers, old)
	if !longest.leads() {
		t.Errorf("the follower with the longest log waits: %+v", longest.State())
	}
}
