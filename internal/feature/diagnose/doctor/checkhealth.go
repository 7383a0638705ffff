package doctor

import (
	"fmt"
	"slices"

	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/ident"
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

// cannotServe reports whether the member's metrics show a fault of its own, as opposed to one of its links.
func (m *endpointState) cannotServe() bool {
	fault := m.fault()
	return fault != health.None && !fault.OfLinks()
}

// checkFault reports a member that cannot serve. It needs only the member's metrics.
func (f *facts) checkFault(r *findingList, m *endpointState) {
	if fault := m.fault(); fault == health.DiskFull {
		free := int64(m.metrics.value("holdfast_disk_free_bytes"))
		r.add("member-disk-full", "name", f.nameAt(m), "space", shell.Size(free)+" free")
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
	stalls := func(id ident.MemberID) bool {
		at := f.stateOf(uint64(id))
		stalling := []health.Fault{health.LogStalled, health.LoopStalled, health.DiskFull}
		return at != nil && slices.Contains(stalling, at.fault()) || f.missingRoom(uint64(id)) != ""
	}
	works := func(id ident.MemberID) bool { return f.isUp(id) && !stalls(id) }
	voters := f.voters()
	return slices.ContainsFunc(slices.Concat(voters.Incoming, voters.Outgoing), stalls) && voters.Spare(works) < 0
}
