package doctor

import (
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// interimSuffix ends the recorded peer URL of a member while another one is still recorded at its new address.
const interimSuffix = "#moving"

// The advice for members with new addresses, with and without a quorum.
const (
	adviceUpdateURL    = "{remedy:record-address}"
	adviceNewAddresses = "Put the new addresses of all members into --peers or --initial-cluster, on every member. " +
		"Keep the data directories.\n" +
		"Restart every member with --new-addresses. That needs no quorum, and loses no write.\n" +
		"Check again, and remove the flag when the cluster is healthy: \"holdfast status\"."
	adviceAddressTaken = "Keep {name} running. If member {holder} has its data, start it at its own new address " +
		"with --new-addresses. Then check again: \"holdfast status\".\n" +
		"{remedy:remove}"
	// Only a member itself knows that it has moved, so it must be asked.
	adviceAskNewAddress = "If a machine has a new address, give it to its member and to --endpoints. "
)

// newPeerURLs returns the peer URLs in the member's settings if the cluster has recorded others, or else "".
func (m *endpointState) newPeerURLs() string {
	return strings.Join(m.metrics.values("holdfast_peer_urls_unrecorded", "urls"), ",")
}

// foundAt returns the unrecorded peer URLs at which other members reach the one with a hexadecimal id, or else "".
func (f *facts) foundAt(id string) string {
	for _, m := range f.responding() {
		for _, s := range m.metrics {
			urls := s.labels["urls"]
			if s.name == "holdfast_peer_moved" && s.labels["To"] == id && urls != f.peerURLs(id) {
				return urls
			}
		}
	}
	return ""
}

// hasMoved reports whether the member with a hexadecimal id says that it has new peer URLs.
func (f *facts) hasMoved(id string) bool {
	return slices.ContainsFunc(f.responding(), func(m *endpointState) bool {
		return fmt.Sprintf("%x", m.id) == id && m.newPeerURLs() != ""
	})
}

// checkMoved reports members that are not reached at their recorded peer URLs, and have others. A difference alone is
// no finding, because both URLs may lead to the member.
func (f *facts) checkMoved(r *findingList, members []*endpointState) {
	for _, m := range members {
		if m.newPeerURLs() == "" {
			continue
		}
		id := fmt.Sprintf("%x", m.id)
		cut := func(other *endpointState) bool { return m.hasLost(other) && other.hasLost(m) }
		detours := func(other *endpointState) bool { return other.metrics.on("holdfast_peer_detour", "To", id) }
		interim := strings.HasSuffix(f.peerURLs(id), interimSuffix)
		if !m.hasQuorum() || slices.ContainsFunc(members, cut) {
			f.addMoved(r, "member-moved", m, members)
		} else if interim || f.foundAt(id) != "" || slices.ContainsFunc(members, detours) {
			f.addMoved(r, "peer-url-outdated", m, members)
		}
	}
	for _, member := range f.members { // one that cannot reach the others may not serve clients yet
		id := fmt.Sprintf("%x", member.ID)
		if urls := f.foundAt(id); urls != "" && f.stateOf(member.ID) == nil {
			r.add("member-moved", "name", nameOf(member), "old", f.peerURLs(id), "new", urls)
		}
	}
}

// addMoved adds a finding about the moved member m, with a remedy that works. "member update" needs a quorum, and an
// address at which no other member is recorded.
func (f *facts) addMoved(r *findingList, finding string, m *endpointState, members []*endpointState) {
	id, urls := fmt.Sprintf("%x", m.id), strings.Split(m.newPeerURLs(), ",")
	pairs := []string{"name", f.nameAt(m), "member", id, "old", f.peerURLs(id), "new", m.newPeerURLs()}
	serving := slices.IndexFunc(members, func(m *endpointState) bool { return m.hasQuorum() && !m.status.IsLearner })
	holder := slices.IndexFunc(f.members, func(other *pb.Member) bool {
		isRecorded := func(url string) bool { return slices.Contains(other.PeerURLs, url) }
		return other.ID != m.id && slices.ContainsFunc(urls, isRecorded)
	})
	waits := holder >= 0 && strings.HasSuffix(f.peerURLs(id), interimSuffix)
	switch {
	case serving >= 0 && waits && f.hasMoved(fmt.Sprintf("%x", f.members[holder].ID)):
		// The holder has its own finding. Once its new address is recorded, m finishes by itself.
	case serving < 0 || holder >= 0 && f.runs(f.members[holder]):
		r.addAdvised(finding, adviceNewAddresses, pairs...)
	case holder >= 0: // by its id, because names that follow from addresses are the same for both
		holderID := fmt.Sprintf("%x", f.members[holder].ID)
		r.add("address-taken", append(pairs, "holder", holderID, "id", holderID, "other", members[serving].endpoint)...)
	default:
		r.addAdvised(finding, adviceUpdateURL, append(pairs, "other", members[serving].endpoint)...)
	}
}
