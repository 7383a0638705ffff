package members

import (
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A replacement is refused only if it is for a member that the cluster needs because others are down.
func TestQuorumForReplacement(t *testing.T) {
	// The first member is the old one. + is a voter that answers, - one that does not, l a learner, and n the new
	// member after somebody else has promoted it.
	for others, refusal := range map[string]string{
		"":     "",
		"n":    "",
		"+":    "",
		"++":   "",
		"+-":   "of the 3 voting members, 2 must be up apart from the one to replace, but only 1 are",
		"+-l":  "no answer from - (3)",
		"+-n":  "of the 4 voting members, 3 must be up",
		"+++-": "",
		"++--": "no answer from - (4), - (5)",
	} {
		s := membership{old: &etcdserverpb.Member{ID: 1}}
		s.members = append(s.members, s.old)
		for i, kind := range others {
			m := &etcdserverpb.Member{ID: uint64(i + 2), Name: string(kind), IsLearner: kind == 'l'}
			if s.members = append(s.members, m); kind == 'n' {
				s.new = m
			}
		}
		err := s.checkQuorum(func(m *etcdserverpb.Member) bool { return m.Name != "-" })
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("beside %q the error is %v, want %q", others, err, refusal)
		}
	}
}
