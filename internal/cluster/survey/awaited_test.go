package survey

import (
	"errors"
	"strings"
	"testing"
)

// TestAwaitedFounders gives the empty member a of three every pair of answers (H3).
func TestAwaitedFounders(t *testing.T) {
	s := Settings{URLs: urls[:1], Peers: []string{"b", "c", "c2"}, Cluster: ours, Member: idOf("a"), Attempt: 7,
		Awaited: []Founder{{"B", []string{"b"}}, {"C", []string{"c", "c2"}}}}
	cluster := Identity{Cluster: ours}
	kinds := map[string]Answer{
		"silent":   {Err: errors.New("timeout")},
		"empty":    {Status: Status{Attempt: 8}},
		"itself":   {Status: Status{Attempt: 7}},
		"starting": {Status: Status{Identity: cluster, Attempt: 8}},
		"expects":  {Status: Status{Identity: cluster, Members: []Member{{ID: idOf("a")}}}},
		"has met":  {Status: Status{Identity: cluster, Members: []Member{{ID: idOf("a"), HasRun: true}}}},
	}
	for b, atB := range kinds {
		for c, atC := range kinds {
			atB.From, atC.From = "b", "c2" // one URL of a member is enough
			v := Decide(Directory{Path: "DIR"}, s, []Answer{atB, {From: "c", Err: errors.New("no route")}, atC})
			want := Wait
			switch {
			case b == "has met" || c == "has met":
				want = Refuse
			case b == "expects" || c == "expects" || b == "empty" && c == "empty":
				want = Found
			}
			names := strings.Contains(v.Why, "B at b") == (b != "empty") && strings.Contains(v.Why, "C at c") == (c != "empty")
			if v.Action != want || want == Wait && !names {
				t.Errorf("b %s, c %s: %+v", b, c, v)
			}
		}
	}
}
