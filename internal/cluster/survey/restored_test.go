package survey

import (
	"errors"
	"testing"
)

// A restore from a backup keeps the members' ids in a cluster with another id. The old cluster refuses its first start
// only with a quorum (V5). A member that was restored to another state refuses it alone.
func TestRestoredBackupBesideOldMembers(t *testing.T) {
	d := with(stored(3, "a"), func(d *Directory) { d.Cluster, d.Met, d.ServedAt, d.Restored = 6, nil, nil, true })
	for name, c := range map[string]struct {
		answers []Answer
		want    Action
	}{
		"one old member":   {running(false, nil)[:1], Serve},
		"the old majority": {running(false, nil), Refuse},
		"another restore":  {running(false, func(a *Answer) { a.Met = nil })[:1], Refuse},
	} {
		if v := Decide(d, Settings{URLs: urls[:1], Peers: urls[1:]}, c.answers); v.Action != c.want || v.Why == "" {
			t.Errorf("beside %s: %+v", name, v)
		}
	}
}

// A restored cluster of one is told to join the old cluster only if that has a quorum to admit it.
func TestAdviceForRestoredBesideOldMembers(t *testing.T) {
	d := with(single("a"), func(d *Directory) { d.Restored = true })
	for members, unwanted := range map[int]bool{1: false, 2: true} {
		v := Decide(d, Settings{URLs: urls[:1], Peers: urls[1:], Listed: true}, running(false, nil)[:members])
		if v.Action != Refuse || errors.Is(v.Cause, ErrUnwanted) != unwanted {
			t.Errorf("beside %d old members: %+v", members, v)
		}
	}
}

// The members of a restored cluster are no quorum of a leftover member that has never met their ids (V5).
func TestRestoredMembersAreNoQuorumOfLeftover(t *testing.T) {
	restored := running(false, func(a *Answer) { a.Met, a.Restored = nil, true })
	leftover := Status{Identity: founded(2, "a"), Members: restored[0].Members}
	leftover.Met = nil
	if leftover.keepsQuorum(restored) {
		t.Error("restored members count for a member that was not restored")
	}
	if leftover.Restored = true; !leftover.keepsQuorum(restored) {
		t.Error("restored members do not count for one that was restored with them")
	}
	if leftover.Members = leftover.Members[:1]; leftover.keepsQuorum(restored) {
		t.Error("members count that it does not list")
	}
}
