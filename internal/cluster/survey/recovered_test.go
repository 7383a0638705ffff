package survey

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/internal/cluster/quorum"
	"holdfast/internal/lib/ident"
)

// Members that wait for their admission belong to neither of two independent recoveries, so they give none a majority.
func TestWaitingMembersDoNotChooseBetweenRecoveries(t *testing.T) {
	d := stored(1, "a")
	one, other := ident.Lineage{}.Then(1, d.Known()), ident.Lineage{}.Then(2, d.Known())
	answer := func(url string, member ID, l ident.Lineage, leads uint64) Answer {
		id := Identity{Cluster: ours, Member: member, Lineage: l}
		return Answer{From: url, Status: Status{Identity: id, URL: url, Leads: leads}}
	}
	s := Settings{URLs: []string{"a"}, Peers: []string{"b", "c", "d", "e"}, Listed: true}
	answers := []Answer{
		answer("b", 0, one, 0), answer("c", 0, one, 0), answer("d", 4, one, 8), answer("e", 5, other, 9),
	}
	if v := Decide(d, s, answers); v.Action != Wait {
		t.Errorf("beside two waiting members and two recoveries: %+v", v)
	}
	if v := Decide(d, s, answers[:3]); v.Action != Join || v.Leader != "d" {
		t.Errorf("after one recovery is gone: %+v", v)
	}
	answers[0].Member, answers[1].Member = 2, 3
	if v := Decide(d, s, answers); v.Action != Join || v.Leader != "d" {
		t.Errorf("after one recovery has a majority of the list: %+v", v)
	}
}

// Neither a plan nor an interrupted recovery goes on beside a listed member of a foreign history (V7).
func TestRecoveryBesideForeignHistory(t *testing.T) {
	s := Settings{URLs: urls[:1], Peers: urls[1:], Listed: true}
	planned := with(stored(1, "a"), func(d *Directory) { d.Recovers = true })
	interrupted := with(stored(1, "a"), func(d *Directory) { d.Plan.ID, d.Lineage = 5, d.Then(5, d.Known()) })
	for name, change := range map[string]func(*Answer){
		"another cluster id": func(a *Answer) { a.Cluster = 7 },
		"the same ids":       func(a *Answer) { a.Identity = founded(100, a.From) },
	} {
		answers := running(false, change)[:1]
		for _, d := range []Directory{planned, interrupted} {
			if v := Decide(d, s, answers); v.Action != Refuse || !strings.Contains(v.Why, "another cluster answer") {
				t.Errorf("beside %s: %+v", name, v)
			}
			if v := Decide(d, with(s, func(s *Settings) { s.Peers = urls[2:] }), answers); v.Action != Serve {
				t.Errorf("beside %s at an address that is no longer listed: %+v", name, v)
			}
		}
	}
}

// A stale observer has removed an earlier member with this id. Only with a quorum is it believed (V8).
func TestRemovalByStranger(t *testing.T) {
	s := Settings{URLs: urls[:1], Peers: []string{"b", "c", "o"}, Listed: true}
	stranger := Answer{From: "o", Status: Status{Identity: Identity{Cluster: ours, Member: 9, Incarnation: 10},
		Removed: []ID{idOf("a")}, Members: []Member{{ID: 9, Name: "o", IsLearner: true}, {ID: 8, Name: "a"}}}}
	if v := Decide(stored(1, "a"), s, []Answer{stranger}); v.Action != Serve {
		t.Errorf("beside a stranger without a quorum: %+v", v)
	}
	stranger.Members, stranger.Leads = []Member{{ID: 9, Name: "o"}}, 3
	if v := Decide(stored(1, "a"), s, []Answer{stranger}); v.Action != Join {
		t.Errorf("beside a stranger with a quorum: %+v", v)
	}
}

// A newcomer without data stays with the leader that has admitted it, also beside a member of some recovery.
func TestNewcomerBesideLeftoverOfRecovery(t *testing.T) {
	s := Settings{URLs: urls[:1], Peers: []string{"b", "c", "o"}, Listed: true}
	newcomer := Directory{Identity: Identity{Cluster: ours, Member: 9, Incarnation: 10, NoData: true}}
	recovered := Answer{From: "o", Status: Status{Leads: 5,
		Identity: Identity{Cluster: ours, Member: 8, Lineage: ident.Lineage{}.Then(1, []uint64{77})}}}
	if _, replaced := (&Status{Identity: newcomer.Identity}).ReplacedIn([]Answer{recovered}); replaced {
		t.Error("the running newcomer stops")
	}
	hasIt := running(true, func(a *Answer) { a.Members = append(a.Members, Member{ID: 9, IsLearner: true}) })
	if v := Decide(newcomer, s, append(hasIt, recovered)); v.Action != Serve || v.ReplacedBy.Last() != 0 {
		t.Errorf("beside its leader: %+v", v)
	}
	if v := Decide(newcomer, s, []Answer{recovered}); v.Action != Join || v.ReplacedBy.Last() != 1 {
		t.Errorf("without its leader: %+v", v)
	}
}

// The stopped member's own log and configuration decide whether it completes a quorum (V7).
func TestOwnVoteInRecovery(t *testing.T) {
	a, b, c := idOf("a"), idOf("b"), idOf("c")
	for name, test := range map[string]struct {
		own     quorum.Voters
		peer    *Joint // nil for the voters a, b and c
		refused bool
	}{
		"the same voters":                   {quorum.VotersOf([]ID{a, b, c}, nil), nil, true},
		"the peer has missed a switch":      {quorum.VotersOf([]ID{9}, []ID{a, b, c, 9}), nil, false},
		"the peer has missed the last step": {quorum.VotersOf([]ID{a, b}, nil), &Joint{[]ID{a, b}, []ID{c}}, true},
	} {
		d := stored(1, "a")
		d.Recovers, d.Log, d.Voters = true, ident.Position{Index: 8, Term: 2}, test.own
		behind := running(false, func(a *Answer) { a.LastIndex, a.LastTerm, a.Joint = 7, 2, test.peer })[:1]
		if got := fmt.Sprint(d.RecoveryObstacle(listed, behind)); strings.Contains(got, "makes a quorum") != test.refused {
			t.Errorf("%s: the obstacle is %q", name, got)
		}
	}
}
