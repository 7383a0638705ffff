package doctor

import (
	"cmp"
	"slices"
	"strings"
)

// interimSuffix ends the recorded peer URL of a member while another one is still recorded at its new address.
const interimSuffix = "#moving"

// recordedURLs returns the peer URLs that the cluster has recorded for the member.
func (m *member) recordedURLs() string {
	if !m.listed {
		return "its peer URLs"
	}
	return strings.Join(m.peerURLs, ", ")
}

// foundAt returns the unrecorded peer URLs at which other members reach m, or else "".
func (f *facts) foundAt(m *member) string {
	for _, other := range f.responding() {
		if urls := other.metrics.peer(m.id).foundAt; urls != "" && urls != m.recordedURLs() {
			return urls
		}
	}
	return ""
}

// hasMoved reports whether the member says that it has new peer URLs.
func (m *member) hasMoved() bool { return m.responded() && m.metrics.newPeerURLs != "" }

func (m *member) hasInterimURL() bool { return strings.HasSuffix(m.recordedURLs(), interimSuffix) }

// checkMoved reports members that are not reached at their recorded peer URLs, and have others. A difference alone is
// no finding, because both URLs may lead to the member.
func (f *facts) checkMoved(r *findingList, members []*member) {
	for _, m := range filter(members, (*member).hasMoved) {
		detours := func(other *member) bool { return other.metrics.peer(m.id).detour.yes() }
		if !m.hasQuorum() || slices.ContainsFunc(members, m.isCutFrom) {
			f.addMoved(r, "member-moved", m, members)
		} else if m.hasInterimURL() || f.foundAt(m) != "" || slices.ContainsFunc(members, detours) {
			f.addMoved(r, "peer-url-outdated", m, members)
		}
	}
	for _, m := range f.members { // one that cannot reach the others may not serve clients yet
		if urls := f.foundAt(m); urls != "" && !m.responded() {
			r.add("member-moved", m, "old", m.recordedURLs(), "new", urls)
		}
	}
}

// addMoved adds a finding about the moved member m, with a remedy that works. "member update" needs a quorum, and an
// address at which no other member is recorded.
func (f *facts) addMoved(r *findingList, id string, m *member, members []*member) {
	args := []any{"member", m.hexID(), "old", m.recordedURLs(), "new", m.metrics.newPeerURLs}
	serving := cmp.Or(filter(members, func(m *member) bool { return m.hasQuorum() && !m.status.IsLearner })...)
	holder := cmp.Or(filter(f.members, func(other *member) bool {
		return other != m && other.isIn(strings.Split(m.metrics.newPeerURLs, ","))
	})...)
	switch {
	case serving != nil && holder != nil && holder.hasMoved() && m.hasInterimURL():
		// The holder has its own finding. Once its new address is recorded, m finishes by itself.
	case serving == nil:
		r.addAdvised(id, adviceNewAddresses, m, args...)
	case holder != nil && holder.runs():
		r.addAdvised(id, adviceAddressInUse, m, args...)
	case holder != nil: // by its id, because names that follow from addresses are the same for both
		args = append(args, "holder", holder.hexID(), "id", holder.hexID(), "other", through{serving})
		r.add("address-taken", m, args...)
	default:
		r.addAdvised(id, adviceUpdateURL, m, append(args, "other", through{serving})...)
	}
}
