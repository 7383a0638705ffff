package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
)

// This file finds members with different histories. They may have the same cluster id, and may not know of each other.

// HistoryMessage returns the history of a member for its report.
func HistoryMessage(h ident.History) *holdfastpb.MemberHistory {
	met := map[uint64]uint64{}
	for id, incarnation := range h.Met {
		met[uint64(id)] = uint64(incarnation)
	}
	return &holdfastpb.MemberHistory{Incarnation: uint64(h.Incarnation), Met: met,
		Recoveries: h.Recoveries, Origins: h.Origins, NoData: h.NoData}
}

func (m *endpointState) tellsHistory() bool { return m.details.GetHistory() != nil }

// history is the reverse of HistoryMessage.
func (m *endpointState) history() ident.History {
	told := m.details.GetHistory()
	h := ident.History{Cluster: ident.ID(m.status.Header.GetClusterId()), Member: ident.ID(m.id),
		Incarnation: ident.ID(told.GetIncarnation()), Met: map[ident.ID]ident.ID{}, NoData: told.GetNoData(),
		Lineage: ident.Lineage{Recoveries: told.GetRecoveries(), Origins: told.GetOrigins()}}
	for id, incarnation := range told.GetMet() {
		h.Met[ident.ID(id)] = ident.ID(incarnation)
	}
	return h
}

// relate returns how the history of m relates to that of other. Both have responded.
//
// Release 0.6.0 tells only the number of its recoveries, so the result for it is the most likely one.
func (m *endpointState) relate(other *endpointState) ident.Relation {
	own, theirs := m.recoveries(), other.recoveries()
	switch {
	case m.tellsHistory() && other.tellsHistory() || m.cluster() != other.cluster():
		return ident.Relate(m.history(), other.history())
	case own == 0 && theirs > 0:
		return ident.Replaced
	case own > 0 && theirs == 0:
		return ident.Replaces
	case own != theirs:
		return ident.Unknown
	case own > 0 && m.servesWithout(other) && other.servesWithout(m):
		return ident.Foreign
	}
	return ident.Same
}

// servesWithout reports whether m has a quorum in a cluster of which other is no member.
func (m *endpointState) servesWithout(other *endpointState) bool {
	isOther := func(r *holdfastpb.MemberReport) bool { return r.GetMember().GetId() == other.id }
	return m.overview != nil && m.hasQuorum() && !slices.ContainsFunc(m.overview.Members, isOther)
}

// having returns those of the members to whose history that of m has the relation.
func (m *endpointState) having(relation ident.Relation, members []*endpointState) []*endpointState {
	return slices.DeleteFunc(slices.Clone(members), func(other *endpointState) bool {
		return !other.responded() || m.relate(other) != relation
	})
}

// replacedAmong reports whether one of the members has a history that a recovery has made from m's.
func (m *endpointState) replacedAmong(members []*endpointState) bool {
	// A restore begins at no recoveries again. So a guess is wrong if m's side was restored, and has not given way.
	holdsOut := slices.ContainsFunc(m.having(ident.Same, members), func(own *endpointState) bool {
		return own.wasRestored() && own.foreignPeers() != nil
	})
	return slices.ContainsFunc(m.having(ident.Replaced, members), func(by *endpointState) bool {
		return m.tellsHistory() && by.tellsHistory() || !holdsOut
	})
}

// checkHistories reports members that a recovery has separated, and returns whether there are any.
func (f *facts) checkHistories(r *findingList, members []*endpointState) bool {
	var old, current []*endpointState
	for _, m := range members {
		switch {
		case m.details == nil:
		case m.replacedAmong(members):
			old = append(old, m)
		default:
			current = append(current, m)
		}
	}
	if old != nil {
		recovered := slices.DeleteFunc(slices.Clone(current), func(m *endpointState) bool {
			return len(m.having(ident.Replaces, old)) == 0
		})
		r.add("old-site-runs", "recovered", enumerate(f.ownNames(recovered)), "old", enumerate(f.ownNames(old)))
	}
	current = slices.DeleteFunc(current, func(m *endpointState) bool { return m.recoveries() == 0 })
	for _, m := range current {
		others := slices.DeleteFunc(slices.Clone(current), func(other *endpointState) bool {
			return other.cluster() != m.cluster() || m.relate(other) == ident.Same
		})
		if len(others) > 0 {
			r.add("two-recoveries", "one", f.ownName(m), "other", f.ownNames(others)[0])
			return true
		}
	}
	return old != nil
}

// ownName returns the name that a member has in its own cluster, which need not be that of the facts.
func (f *facts) ownName(m *endpointState) string {
	return cmp.Or(ownReport(m.overview).GetMember().GetName(), f.nameAt(m))
}

func (f *facts) ownNames(members []*endpointState) (names []string) {
	for _, m := range members {
		names = append(names, f.ownName(m))
	}
	return slices.Sorted(slices.Values(names))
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

// checkForeignPeers looks for members that find a foreign history at their peers' URLs, or have another one than other
// endpoints with the same cluster id. It adds a finding for the one that finds the most, and reports whether there is
// one. A cluster that was bootstrapped twice with the same flags has the same ids both times.
func (f *facts) checkForeignPeers(r *findingList, members []*endpointState) bool {
	var name string
	var most []string
	for _, m := range members {
		var foreign []string
		for _, to := range m.foreignPeers() {
			foreign = append(foreign, f.peerName(m, to))
		}
		if foreign == nil { // the two sides may have had no contact
			foreign = f.ownNames(slices.DeleteFunc(m.having(ident.Foreign, members), func(other *endpointState) bool {
				return other.cluster() != m.cluster() // that is the finding cluster-mismatch
			}))
		}
		if len(foreign) > len(most) {
			name, most = f.nameAt(m), foreign
		}
	}
	if slices.Sort(most); most != nil {
		advice, restored, recovered := adviceTwoClusters, f.restoredSide(members), f.recoveredSide(members)
		stale := f.staleObservers(members)
		if recovered != nil {
			advice = adviceForeignAfterRecovery + advice
		}
		if stale != nil && !slices.ContainsFunc(members, (*endpointState).servesRecovered) {
			advice = adviceStaleObservers
		}
		if restored != nil {
			advice = adviceRestoreAll + advice
		} else if slices.ContainsFunc(members, (*endpointState).wasRestored) {
			advice = adviceFinishRestore + advice
		}
		r.addAdvised("foreign-peer", advice, "name", name, "others", enumerate(most),
			"restored", enumerate(restored), "recovered", enumerate(recovered), "stale", enumerate(stale))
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

func (m *endpointState) servesRecovered() bool { return m.recoveries() > 0 && m.hasQuorum() }

// opposes reports whether two members are known to belong to different clusters.
func (m *endpointState) opposes(other *endpointState) bool {
	return m.relate(other) == ident.Foreign || m.findsForeign(other.id) || other.findsForeign(m.id)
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
		if m.recoveries() > 0 && m.relate(newest) == ident.Same && !m.opposes(newest) {
			names = append(names, f.nameAt(m))
		}
	}
	return slices.Sorted(slices.Values(names))
}

// staleObservers names the listed observers that have a foreign history, if no voter is on their side.
// The others are then likely to have been bootstrapped again while those observers were away.
func (f *facts) staleObservers(members []*endpointState) (names []string) {
	if !f.overview.GetPeerList() {
		return nil
	}
	var marked []string // the peer URLs at which the other side finds them
	// Any list will do, because a slow member may have sent its metrics, but no report.
	unmarked := func(at string) bool {
		marks := func(m *endpointState) bool { return slices.Contains(m.details.GetMarkedPeers(), at) }
		return !slices.ContainsFunc(members, marks)
	}
	for _, m := range members {
		foreign := m.foreignPeers()
		switch {
		case foreign == nil && len(m.having(ident.Foreign, members)) == 0:
		case m.metrics.on("holdfast_is_observer") && !m.hasQuorum():
			names = append(names, f.ownName(m))
		case slices.ContainsFunc(foreign, unmarked):
			return nil
		default:
			marked = append(marked, foreign...)
		}
	}
	if names == nil {
		names = marked
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}
