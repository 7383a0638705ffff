package doctor

import (
	"fmt"
	"slices"

	"holdfast/internal/cluster/health"
)

// fault returns the fault that the member has found in itself. Older releases and etcd report none.
func (m *endpointState) fault() health.Fault {
	for _, fault := range health.Faults {
		if on, _ := m.metrics.get("holdfast_health_fault", "fault", fault.String()); on == 1 {
			return fault
		}
	}
	return health.None
}

// hasLost reports whether the member says that it has no link with another one.
func (m *endpointState) hasLost(other *endpointState) bool {
	lost, _ := m.metrics.get("holdfast_peer_link_lost", "To", fmt.Sprintf("%x", other.id))
	return lost == 1
}

// checkHealth reports members that have stalled, and cut links between members that run. A link counts only if both
// ends say so, because one end alone may not have noticed yet that the other has started.
func (f *facts) checkHealth(r *findingList, members []*endpointState) {
	for i, m := range members {
		if fault := m.fault(); fault != health.None && !fault.OfLinks() {
			r.add("member-stalled", "name", f.nameAt(m), "reason", health.State{Fault: fault}.Reason())
		}
		var cut []string
		for _, other := range members[i+1:] {
			if m.hasLost(other) && other.hasLost(m) {
				cut = append(cut, f.nameAt(other))
			}
		}
		if slices.Sort(cut); len(cut) > 0 {
			r.add("link-cut", "name", f.nameAt(m), "others", enumerate(cut))
		}
	}
}
