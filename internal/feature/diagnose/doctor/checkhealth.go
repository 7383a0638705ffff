package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/shell"
)

// fault returns the fault that the member has found in itself. Older releases and etcd report none.
func (m *endpointState) fault() health.Fault {
	for _, fault := range health.Faults {
		if m.metrics.on("holdfast_health_fault", "fault", fault.String()) {
			return fault
		}
	}
	return health.None
}

// hasLost reports whether the member says that it has no link with another one.
func (m *endpointState) hasLost(other *endpointState) bool {
	return m.metrics.on("holdfast_peer_link_lost", "To", fmt.Sprintf("%x", other.id))
}

// findsForeign reports whether the member reaches another cluster or founding at the peer URLs of the one with an id.
func (m *endpointState) findsForeign(id uint64) bool {
	return m.metrics.on("holdfast_peer_foreign", "To", fmt.Sprintf("%x", id))
}

// foreignPeers returns where the member finds another cluster or founding: ids of members, or listed peer URLs.
func (m *endpointState) foreignPeers() (labels []string) {
	for _, to := range m.metrics.values("holdfast_peer_foreign", "To") {
		if m.metrics.on("holdfast_peer_foreign", "To", to) {
			labels = append(labels, to)
		}
	}
	return labels
}

// checkForeignPeers looks for members that find the data of another cluster at their peers' URLs. It adds a finding for the one
// that finds the most, and reports whether there is one. Comparing ids is not enough: a cluster that was bootstrapped twice with
// the same flags has the same ids both times.
func (f *facts) checkForeignPeers(r *findingList, members []*endpointState) bool {
	var name string
	var most []string
	for _, m := range members {
		var foreign []string
		for _, to := range m.foreignPeers() {
			foreign = append(foreign, f.peerName(m, to))
		}
		if len(foreign) > len(most) {
			name, most = f.nameAt(m), foreign
		}
	}
	if slices.Sort(most); most != nil {
		advice, restored, recovered := adviceTwoClusters, f.restoredSide(members), f.recoveredSide(members)
		if recovered != nil {
			advice = adviceForeignAfterRecovery + advice
		}
		if restored != nil {
			advice = adviceRestoreAll + advice
		} else if slices.ContainsFunc(members, (*endpointState).wasRestored) {
			advice = adviceFinishRestore + advice
		}
		r.addAdvised("foreign-peer", advice, "name", name, "others", enumerate(most),
			"restored", enumerate(restored), "recovered", enumerate(recovered))
	}
	return most != nil
}

// peerName tells which machine a label of m's metrics means. A member that a restore has left out has no name, and its
// peer URLs stand for it. If m belongs to another cluster, only its own overview has the ids that it uses.
func (f *facts) peerName(m *endpointState, label string) string {
	id, err := strconv.ParseUint(label, 16, 64)
	if err != nil {
		return label
	}
	if member := f.member(id); member != nil {
		return cmp.Or(member.Name, f.peerURLs(label), label)
	}
	for _, r := range m.overview.GetMembers() {
		if member := r.GetMember(); member.GetId() == id {
			return cmp.Or(member.GetName(), strings.Join(member.GetPeerUrls(), ", "), label)
		}
	}
	return label
}

func (m *endpointState) wasRestored() bool { return m.metrics.on("holdfast_restored") }

// opposes reports whether two members are known to belong to different clusters.
func (m *endpointState) opposes(other *endpointState) bool {
	otherID := m.status.Header.GetClusterId() != other.status.Header.GetClusterId()
	return otherID || m.findsForeign(other.id) || other.findsForeign(m.id)
}

// restoredSide returns the sorted names of the restored members. It returns nil unless the other side answers and has
// none, because the members with old data may come from an earlier restore.
func (f *facts) restoredSide(members []*endpointState) (names []string) {
	restored := slices.DeleteFunc(slices.Clone(members), func(m *endpointState) bool { return !m.wasRestored() })
	opposed := false
	for _, m := range restored {
		if slices.ContainsFunc(restored, m.opposes) {
			return nil
		}
		opposed = opposed || slices.ContainsFunc(members, m.opposes)
		names = append(names, f.nameAt(m))
	}
	if !opposed {
		return nil
	}
	return slices.Sorted(slices.Values(names))
}

// recoveredSide returns the sorted names of the members that share the history with the most recoveries, if any.
func (f *facts) recoveredSide(members []*endpointState) (names []string) {
	newest := slices.MaxFunc(members, func(a, b *endpointState) int {
		return cmp.Compare(a.recoveries(), b.recoveries())
	})
	for _, m := range members {
		if m.recoveries() > 0 && m.recoveries() == newest.recoveries() && !m.opposes(newest) {
			names = append(names, f.nameAt(m))
		}
	}
	return slices.Sorted(slices.Values(names))
}

// cannotServe reports whether the member's metrics show a fault of its own, as opposed to one of its links.
func (m *endpointState) cannotServe() bool {
	fault := m.fault()
	return fault != health.None && !fault.OfLinks()
}

// checkFault reports a member that cannot serve. It needs only the member's metrics.
func (f *facts) checkFault(r *findingList, m *endpointState) {
	if fault := m.fault(); fault == health.DiskFull {
		free := int64(m.metrics.value("holdfast_disk_free_bytes"))
		r.add("member-disk-full", "name", f.nameAt(m), "free", shell.Size(free))
	} else if m.cannotServe() {
		r.add("member-stalled", "name", f.nameAt(m), "reason", health.State{Fault: fault}.Reason())
	}
}

// checkHealth reports members that have stalled, and cut links between members that run. A link counts only if both
// ends say so, because one end alone may not have noticed yet that the other has started.
func (f *facts) checkHealth(r *findingList, members []*endpointState) {
	cut := map[*endpointState][]*endpointState{}
	for _, m := range members {
		f.checkFault(r, m)
		for _, other := range members {
			if m.newPeerURLs() != "" || other.newPeerURLs() != "" {
				continue // checkMoved names the cause
			}
			if m.hasLost(other) && other.hasLost(m) && !m.findsForeign(other.id) && !other.findsForeign(m.id) {
				cut[m] = append(cut[m], other)
			}
		}
	}
	// Each link is reported once, under the end that has lost more links.
	members = slices.SortedStableFunc(slices.Values(members), func(a, b *endpointState) int { return len(cut[b]) - len(cut[a]) })
	for i, m := range members {
		var names []string
		for _, other := range cut[m] {
			if slices.Contains(members[i+1:], other) {
				names = append(names, f.nameAt(other))
			}
		}
		if slices.Sort(names); len(names) == 1 {
			r.add("link-cut", "name", f.nameAt(m), "others", names[0])
		} else if len(names) > 1 {
			r.add("link-cut", "name", f.nameAt(m), "others", "each of "+enumerate(names))
		}
	}
}

// writesStall reports whether the voters that run are a majority only together with some whose log has stalled.
func (f *facts) writesStall() bool {
	voters, missing := f.votes()
	stalled := 0
	for _, m := range f.members {
		if at := f.stateOf(m.ID); !m.IsLearner && at != nil && (at.fault() == health.LogStalled || at.fault() == health.LoopStalled || at.fault() == health.DiskFull) {
			stalled++
		}
	}
	return stalled > 0 && voters-len(missing)-stalled <= voters/2
}
