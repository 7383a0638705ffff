package doctor

import (
	"slices"

	"holdfast/internal/cluster/health"
	"holdfast/internal/lib/ident"
)

// isCutFrom reports whether both members say that they have no link. One end alone may not have noticed yet that the
// other has started.
func (m *member) isCutFrom(other *member) bool {
	return m.metrics.peer(other.id).lost.yes() && other.metrics.peer(m.id).lost.yes()
}

// cannotServe reports whether the member's metrics show a fault of its own, as opposed to one of its links.
func (s *state) cannotServe() bool {
	return s.metrics.fault != health.None && !s.metrics.fault.OfLinks()
}

// checkFault reports a member that cannot serve. It needs only the member's metrics.
func checkFault(r *findingList, m *member) {
	switch fault, free := m.metrics.fault, m.metrics.freeBytes; {
	case m.metrics.snapshotLacks.above(0):
		r.add("member-disk-full", m, "space", m.roomForSnapshot())
	case fault == health.NoKeys, fault == health.NoRoom: // the latter stays until the snapshot has arrived
		r.addAdvised("member-stalled", adviceSnapshotArrives, m, "reason", "it is behind, and waits for a snapshot")
	case fault == health.DiskFull && free.known:
		r.add("member-disk-full", m, "space", phrase{size(free.value), " free"})
	case fault == health.DiskFull:
		r.add("member-disk-full", m, "space", "its free space is unknown")
	case m.cannotServe():
		r.add("member-stalled", m, "reason", health.State{Fault: fault}.Reason())
	}
}

// roomForSnapshot says what a member lacks that cannot catch up.
func (m *member) roomForSnapshot() phrase {
	text := phrase{"it needs ", sizeAtLeast(m.metrics.snapshotLacks.value), " more for a snapshot"}
	if removed := m.metrics.removedBytes; removed.above(0) {
		text = append(text, ", while removed/ in the data directory takes ", size(removed.value))
	}
	return text
}

// checkHealth reports members that have stalled, and cut links between members that run.
func checkHealth(r *findingList, members []*member) {
	cut := map[*member][]*member{}
	for _, m := range members {
		checkFault(r, m)
		cut[m] = filter(members, func(other *member) bool {
			hasOtherCause := m.hasMoved() || other.hasMoved() || m.findsForeign(other) || other.findsForeign(m)
			return m.isCutFrom(other) && !hasOtherCause
		})
	}
	// Each link is reported once, under the end that has lost more links.
	members = slices.Clone(members)
	slices.SortStableFunc(members, func(a, b *member) int { return len(cut[b]) - len(cut[a]) })
	for i, m := range members {
		others := filter(cut[m], func(other *member) bool { return slices.Contains(members[i+1:], other) })
		if len(others) == 1 {
			r.add("link-cut", m, "others", namesOf(others))
		} else if len(others) > 1 {
			r.add("link-cut", m, "others", "each of "+namesOf(others))
		}
	}
}

// writesStall reports whether the voters that run are a majority only together with some that take no entries.
func (f *facts) writesStall() bool {
	stalls := func(id ident.MemberID) bool {
		m := f.member(uint64(id))
		fault := m.metrics.fault
		takesNoEntries := fault == health.LogStalled || fault == health.LoopStalled || fault.OfSpace()
		return m.responded() && takesNoEntries || m.hearsay.needsSnapshot()
	}
	works := func(id ident.MemberID) bool { return f.isUp(id) && !stalls(id) }
	voters := f.voters()
	return slices.ContainsFunc(slices.Concat(voters.Incoming, voters.Outgoing), stalls) && voters.Spare(works) < 0
}
