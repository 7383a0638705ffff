package survey

import (
	"strings"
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
	for members, want := range map[int]string{1: "keep this directory", 2: "move the directory away"} {
		v := Decide(d, Settings{URLs: urls[:1], Peers: urls[1:], Listed: true}, running(false, nil)[:members])
		if v.Action != Refuse || !strings.Contains(v.Why, want) {
			t.Errorf("beside %d old members: %+v", members, v)
		}
	}
}
