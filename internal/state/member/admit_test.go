package member

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// TestAdmitInEveryState gives Admit every cluster of up to five members, in which each is a voter or a learner, listed or
// not, and connected or silent for some time. Member 1 leads. The newcomer has the URL of a member, a new listed one, or an
// unlisted one.
func TestAdmitInEveryState(t *testing.T) {
	silences := []time.Duration{-1, ReplaceAfter - 1, ReplaceAfter, YieldAfter} // -1 is connected
	admitted := 0
	for size, states := 1, 2; size <= 5; size, states = size+1, states*16 {
		for state := range states {
			r := Roll{Leader: 1, List: []string{"new"}, Silent: map[ident.MemberID]time.Duration{}, MaxLearners: 1}
			kinds, a := "v", Activity{Leader: 1, Peers: map[ident.MemberID]Peer{1: {Connected: true, Healthy: true}}, Strict: true, MaxLearners: size}
			if state&1 == 0 {
				r.List = append(r.List, "u1")
			}
			for id, rest := ident.MemberID(2), state>>1; int(id) <= size; id, rest = id+1, rest>>4 {
				kinds += string("vl"[rest&1])
				if rest&2 == 0 {
					r.List = append(r.List, fmt.Sprint("u", int(id)))
				}
				silence := silences[rest>>2&3]
				if a.Peers[id] = (Peer{Connected: silence < 0, Healthy: silence < 0}); silence >= 0 {
					r.Silent[id] = silence
				}
			}
			r.Members, _ = cluster(kinds)
			for _, url := range []string{"new", "unlisted", "u1", "u2"} { // the other members are like member 2
				ok, problem := judgeAdmission(r, a, url)
				if problem != "" {
					t.Fatalf("%s: members %s, list %v, silent %v, newcomer %s", problem, kinds, r.List, r.Silent, url)
				}
				if ok {
					admitted++
				}
			}
		}
	}
	if admitted < 1000 {
		t.Errorf("only %d newcomers were admitted", admitted)
	}
}

// judgeAdmission reports whether Admit and Check admit a newcomer, and what is wrong with their decision.
func judgeAdmission(r Roll, a Activity, url string) (admitted bool, problem string) {
	const id = 99
	change, err := Admit(r, url, id)
	if err == nil {
		err = Check(change, r.Members, Configuration(r.Members), a)
	}
	voters, connected, blocking, claimable := 0, 0, 0, true
	for _, m := range r.Members {
		silence, silent := r.Silent[m.ID]
		switch own := m.PeerURLs[0] == url; {
		case own && silence < ReplaceAfter:
			claimable = false
		case !m.Learner && !m.In(r.List) && silent && silence < ReplaceAfter:
			claimable = false // it may be the newcomer under another URL
		case !m.In(r.List): // an operator's own learner is never in the way
		case m.Learner && !own && silence < YieldAfter:
			blocking++
		case m.Learner && !own:
			blocking += countOtherLearners(r, m, url)
		}
		if !m.Learner {
			if voters++; !silent {
				connected++
			}
		}
	}
	if err != nil {
		if slices.Contains(r.List, url) && claimable && blocking == 0 && connected > voters/2 {
			return false, "nothing is in the way, but the answer is " + err.Error()
		}
		return false, ""
	}
	last := change.Steps[len(change.Steps)-1]
	if !slices.Contains(r.List, url) || last.Op != command.AddLearner || last.ID != id || !slices.Equal(last.PeerURLs, []string{url}) {
		return true, "H1: the newcomer is not a listed learner with a new id"
	}
	if blocking > 0 {
		return true, "there are more listed learners than MaxLearners"
	}
	removed := 0
	for _, s := range change.Steps[:len(change.Steps)-1] {
		m := r.Members[s.ID-1]
		switch {
		case s.Op != command.RemoveMember || r.Silent[m.ID] < ReplaceAfter:
			return true, "a member is removed that has not been silent"
		case m.PeerURLs[0] == url:
		case m.Learner && r.Silent[m.ID] >= YieldAfter:
		case m.In(r.List) || m.Learner || !r.Members[0].In(r.List) && voters < len(r.List):
			return true, "H3: silence alone removes a member"
		}
		if !m.Learner {
			removed++
		}
	}
	// The change needs the old majority to be committed, and must leave the new one.
	if removed > 1 || connected > voters/2 && connected <= (voters-removed)/2 || connected <= voters/2 && removed == 0 && voters > 1 {
		return true, "H4: the majority is at risk"
	}
	return true, ""
}

// countOtherLearners counts the learners beside m that do not have the newcomer's URL. Only one learner yields at a time.
func countOtherLearners(r Roll, m Member, url string) (n int) {
	for _, o := range r.Members {
		if o.Learner && o.In(r.List) && o.ID != m.ID && o.PeerURLs[0] != url {
			n++
		}
	}
	return n
}

// A newcomer at a new URL replaces a silent member that is no longer listed, so that the number of voters stays.
func TestAdmitTakesThePlaceOfAnUnlistedMember(t *testing.T) {
	members, _ := cluster("vvv")
	r := Roll{Leader: 1, Members: members, List: []string{"u1", "u2", "new"}, Silent: map[ident.MemberID]time.Duration{3: ReplaceAfter}, MaxLearners: 1}
	if change, err := Admit(r, "new", 9); err != nil || len(change.Steps) != 2 || change.Steps[0].ID != 3 {
		t.Errorf("the change is %+v, %v", change, err)
	}
}

// After the list has got other URLs for the same machines, an emptied member does not vote beside its old id.
func TestRespelledListKeepsTheNumberOfVoters(t *testing.T) {
	members, _ := cluster("vvv")
	r := Roll{Leader: 1, Members: members, List: []string{"a", "b", "c"}, Silent: map[ident.MemberID]time.Duration{3: time.Second}, MaxLearners: 1}
	if _, err := Admit(r, "c", 9); err != ErrNotSilent {
		t.Errorf("after a second of silence: %v", err)
	}
	r.Silent[3] = ReplaceAfter
	if change, err := Admit(r, "c", 9); err != nil || len(change.Steps) != 2 || change.Steps[0].ID != 3 {
		t.Errorf("the change is %+v, %v", change, err)
	}
	if r.Unwanted(members[2]) {
		t.Error("a list that has none of the members removes one")
	}
	// The newcomer was admitted while its old id still seemed connected, or by an earlier release.
	r.Members = append(r.Members, Member{ID: 9, PeerURLs: []string{"c"}})
	if !r.Unwanted(members[2]) {
		t.Error("the fourth voter stays")
	}
}

// A list that lacks the leader counts only if it has a connected voter, and no room for the silent one (H3).
func TestListWithoutLeader(t *testing.T) {
	members, _ := cluster("vvv")
	r := Roll{Leader: 1, Members: members, Silent: map[ident.MemberID]time.Duration{3: ReplaceAfter}, MaxLearners: 1}
	if r.List = []string{"x", "y"}; r.Unwanted(members[2]) {
		t.Error("a list of other machines removes a member")
	}
	r.List = []string{"u2", "x", "y", "new"}
	if change, err := Admit(r, "new", 9); err != nil || len(change.Steps) != 1 || r.Unwanted(members[2]) {
		t.Errorf("a list with room for the silent voter removes it: %+v, %v", change, err)
	}
	r.List[0] = "u1"
	if change, err := Admit(r, "new", 9); err != nil || len(change.Steps) != 2 {
		t.Errorf("a list with the leader keeps the silent voter: %+v, %v", change, err)
	}
}
