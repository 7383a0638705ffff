package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// peerListConditions are about the list of --peers and --peers-file.
var peerListConditions = []Condition{
	{"peers-unreadable", Warning, "The member at {endpoint} cannot use its peer list: {cause}.",
		"Correct the file. Until then this member neither admits nor removes members while it is the leader."},
	{"peers-differ", Warning, "The members have different peer lists: {lists}.",
		"Give every member the same --peers or --peers-file. The leader's list applies, so the next election may change who is admitted or removed."},
	{"member-unlisted", Warning, "The member {name} at {urls} is not in the peer list.",
		onlyTheManual},
	{"peer-not-joined", Warning, "{url} is in the peer list, but is not a member.",
		"Start the member there, or take it out of the list. If it runs, its log and its /readyz say what it waits for."},
	{"removed-files", Warning, "{path} has the files of a member that the cluster has removed.",
		"Delete the folder when you know that the cluster has everything. After \"holdfast recover\" or a mistaken " +
			"--force-new-cluster, such folders may be the only copy of the lost writes."},
}

// WaitsForRoom precedes the cause when a starting member says that its disk cannot take the cluster's data. Such a
// member has no report, so clients match this text, and it must not change.
const WaitsForRoom = "waiting for disk space: "

// missingRoom returns why the disk of a starting member cannot take the cluster's data, or "".
func (f *facts) missingRoom(id uint64) string {
	report, _ := f.reportOf(id)
	_, cause, _ := strings.Cut(report.GetError(), WaitsForRoom)
	return cause
}

// checkRoomToStart reports the starting members that have no room for the data. That is an error for a voter that has
// served before, because the quorum counts on it.
func (f *facts) checkRoomToStart(r *findingList) {
	for _, member := range f.members {
		switch cause := f.missingRoom(member.ID); {
		case cause == "":
		case !member.IsLearner && len(member.ClientURLs) > 0:
			r.add("member-disk-full", "name", nameOf(member), "space", cause)
		default:
			r.add("newcomer-disk-full", "urls", strings.Join(member.PeerURLs, ","), "cause", cause)
		}
	}
}

// checkPeerLists compares the lists of the members with each other and with the membership.
func (f *facts) checkPeerLists(r *findingList, members []*endpointState) {
	for _, m := range members {
		if cause := m.details.GetPeersError(); cause != "" {
			r.add("peers-unreadable", "endpoint", m.endpoint, "cause", cause)
		}
		for _, path := range m.details.GetRemovedFolders() {
			r.add("removed-files", "path", fmt.Sprintf("%s on the machine of %s", path, f.nameAt(m)))
		}
	}
	known := slices.DeleteFunc(slices.Clone(members), func(m *endpointState) bool { return m.details == nil })
	lists, text := groupBy(known, func(m *endpointState) string { return cmp.Or(strings.Join(m.details.Peers, ","), "none") })
	if len(lists) > 1 {
		r.add("peers-differ", "lists", text)
		return
	}
	if len(known) == 0 || len(known[0].details.Peers) == 0 {
		return
	}
	if r.find("member-moved") != nil || r.find("peer-url-outdated") != nil || r.find("address-taken") != nil {
		return // the list is ahead of the membership, and nobody is to be removed or added
	}
	list := known[0].details.Peers
	for _, m := range f.members {
		if f.unlisted(m) {
			r.add("member-unlisted", "name", nameOf(m), "urls", strings.Join(m.PeerURLs, ","))
		}
	}
	for _, url := range list {
		if len(f.members) > 0 && !slices.ContainsFunc(f.members, func(m *pb.Member) bool { return slices.Contains(m.PeerURLs, url) }) {
			r.add("peer-not-joined", "url", url)
		}
	}
}

// unlisted reports whether a member is missing from the list of any member. A new list reaches them at different times.
func (f *facts) unlisted(member *pb.Member) bool {
	return slices.ContainsFunc(f.endpoints, func(m *endpointState) bool {
		list := m.details.GetPeers()
		return len(list) > 0 && !slices.ContainsFunc(member.PeerURLs, func(url string) bool { return slices.Contains(list, url) })
	})
}
