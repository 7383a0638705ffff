package survey

import (
	"testing"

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
