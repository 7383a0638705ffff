package doctor

import (
	"fmt"
	"slices"
	"strings"
)

// The advice for members with new addresses, with and without a quorum.
const (
	adviceUpdateURL = "Record the new address: " +
		"\"holdfast member update {member} --peer-urls={new} --endpoints={other}\". " +
		"With --peers, also put it into the list of every member."
	adviceNewAddresses = "Put the new addresses of all members into --peers or --initial-cluster, on every member. " +
		"Keep the data directories.\n" +
		"Restart every member with --new-addresses. That needs no quorum, and loses no write.\n" +
		"Check again, and remove the flag when the cluster is healthy: \"holdfast status\"."
	// Only a member itself knows that it has moved, so it must be asked.
	adviceAskNewAddress = "If a machine has a new address, give it to its member and to --endpoints. "
)

// newPeerURLs returns the peer URLs in the member's settings if the cluster has recorded others, or else "".
func (m *endpointState) newPeerURLs() string {
	return strings.Join(m.metrics.values("holdfast_peer_urls_unrecorded", "urls"), ",")
}

// hasMoved reports whether the member with a hexadecimal id says that it has new peer URLs.
func (f *facts) hasMoved(id string) bool {
	return slices.ContainsFunc(f.responding(), func(m *endpointState) bool {
		return fmt.Sprintf("%x", m.id) == id && m.newPeerURLs() != ""
	})
}

// checkMoved reports members that are not reached at their recorded peer URLs, and have others in their settings. A
// difference alone is no finding, because both URLs may lead to the member.
func (f *facts) checkMoved(r *findingList, members []*endpointState) {
	serving := slices.IndexFunc(members, func(m *endpointState) bool { return m.hasQuorum() && !m.status.IsLearner })
	for _, m := range members {
		if m.newPeerURLs() == "" {
			continue
		}
		id := fmt.Sprintf("%x", m.id)
		advice := adviceNewAddresses
		pairs := []string{"name", f.nameAt(m), "member", id, "old", f.peerURLs(id), "new", m.newPeerURLs()}
		if serving >= 0 {
			advice, pairs = adviceUpdateURL, append(pairs, "other", members[serving].endpoint)
		}
		cut := func(other *endpointState) bool { return m.hasLost(other) && other.hasLost(m) }
		detours := func(other *endpointState) bool { return other.metrics.on("holdfast_peer_detour", "To", id) }
		if !m.hasQuorum() || slices.ContainsFunc(members, cut) {
			r.addAdvised("member-moved", advice, pairs...)
		} else if slices.ContainsFunc(members, detours) {
			r.addAdvised("peer-url-outdated", advice, pairs...)
		}
	}
}
