package member

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Members come, go and change roles at three peer URLs, with ids in any order. Each URL keeps its last role, and the
// mark counts only before its first member.
func TestRolesBelongToURLs(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		list := List{URLs: []string{"a", "b", "c"}, Marked: []string{"b"}}
		observes := map[string]bool{"b": true}
		current := map[string]ident.MemberID{}
		var all []Member
		for range 40 {
			url := list.URLs[random.IntN(3)]
			step := command.MemberStep{ID: current[url]}
			switch choice := random.IntN(3); {
			case step.ID == 0:
				step = command.MemberStep{Op: command.AddVoter, ID: ident.MemberID(random.Uint64() | 1)}
				if step.PeerURLs, current[url] = []string{url}, step.ID; observes[url] {
					step.Op = command.AddObserver
				}
			case choice == 0:
				step.Op = command.RemoveMember
				delete(current, url)
			case observes[url]:
				step.Op, observes[url] = command.MakeVoter, false
			default:
				step.Op, observes[url] = command.MakeObserver, true
			}
			cs := &raftpb.ConfState{}
			for url, id := range current {
				if observes[url] {
					cs.Learners = append(cs.Learners, uint64(id))
				} else {
					cs.Voters = append(cs.Voters, uint64(id))
				}
			}
			for _, m := range Reconcile(all, command.MemberChange{Steps: []command.MemberStep{step}}, cs) {
				all = append(slices.DeleteFunc(all, func(old Member) bool { return old.ID == m.ID }), m)
			}
			slices.SortFunc(all, byID)
			want := slices.DeleteFunc(slices.Clone(list.URLs), func(url string) bool { return !observes[url] })
			if got := list.Observers(all); !slices.Equal(got, want) {
				t.Fatalf("seed %d: after %+v the observers are %q, not %q", seed, step, got, want)
			}
		}
	}
}

// An observer at a new URL must not displace a silent voter, and needs no room among the learners.
func TestAdmitObserver(t *testing.T) {
	r := Roll{Leader: 1, List: []string{"a", "new"}, Observers: []string{"new"},
		Members: []Member{{ID: 1, PeerURLs: []string{"a"}}, {ID: 2, PeerURLs: []string{"unlisted"}}}}
	r.Silent = map[ident.MemberID]time.Duration{2: YieldAfter}
	change, err := Admit(r, "new", 3)
	if err != nil || len(change.Steps) != 1 || change.Steps[0].Op != command.AddObserver {
		t.Errorf("%+v, %v", change, err)
	}
}

// A demotion must leave a healthy majority, like a removal.
func TestCheckDemotion(t *testing.T) {
	members := []Member{{ID: 1, Name: "a"}, {ID: 2, Name: "b"}, {ID: 3, Name: "c"}}
	up := Peer{Connected: true, Healthy: true}
	a := Activity{Leader: 1, Strict: true, Peers: map[ident.MemberID]Peer{1: up, 2: up, 3: {}}}
	for _, c := range []struct {
		demoted []ident.MemberID
		want    error
	}{{[]ident.MemberID{3}, nil}, {[]ident.MemberID{2}, ErrUnhealthy}, {[]ident.MemberID{3, 2}, nil},
		{[]ident.MemberID{3, 2, 1}, ErrNotEnoughStarted}} {
		var change command.MemberChange
		for _, id := range c.demoted {
			change.Steps = append(change.Steps, command.MemberStep{Op: command.MakeObserver, ID: id})
		}
		if err := Check(change, members, Configuration(members), a); !errors.Is(err, c.want) {
			t.Errorf("%v: %v, not %v", c.demoted, err, c.want)
		}
	}
}
