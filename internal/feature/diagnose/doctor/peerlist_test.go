package doctor

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/holdfastpb"
)

func TestPeerLists(t *testing.T) {
	t.Parallel()
	check := func(a, b *holdfastpb.MemberDetails) []Finding {
		one, other := answered("e1", 1, ""), answered("e2", 2, "")
		one.details, other.details = a, b
		one.memberList = []*pb.Member{{ID: 1, Name: "a", PeerURLs: []string{"u1"}},
			{ID: 2, Name: "b", PeerURLs: []string{"u2"}}}
		f, r := factsOf(one, other), &findingList{}
		f.checkPeerLists(r, f.members)
		return inWords(r)
	}
	listing := func(urls ...string) *holdfastpb.MemberDetails { return &holdfastpb.MemberDetails{Peers: urls} }
	for _, found := range [][]Finding{check(listing("u1", "u2"), listing("u1", "u2")), check(listing(), listing()), check(listing("u1", "u2"), nil), check(nil, nil)} {
		if len(found) > 0 {
			t.Errorf("nothing is wrong, but the findings are %+v", found)
		}
	}
	expect(t, check(listing("u1", "u2"), listing()), "peers-differ", "The members have different peer lists: none (e2), u1,u2 (e1).")
	found := check(listing("u1", "u3"), &holdfastpb.MemberDetails{Peers: []string{"u1", "u3"}, PeersError: "gone", RemovedFolders: []string{"d/removed/2"}})
	expect(t, found, "member-unlisted", "The member b at u2 is not in the peer list.")
	expect(t, found, "peer-not-joined", "u3 is in the peer list, but is not a member.")
	expect(t, found, "peers-unreadable", "The member at e2 cannot use its peer list: gone.")
	expect(t, found, "removed-files", "d/removed/2 on the machine of b has the files of a member that the cluster has removed.")
}
