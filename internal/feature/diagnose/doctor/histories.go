package doctor

import (
	"cmp"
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

func (m *member) tellsHistory() bool { return m.details.GetHistory() != nil }

// history is the reverse of HistoryMessage.
func (m *member) history() ident.History {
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
func (m *member) relate(other *member) ident.Relation {
	switch {
	case m.tellsHistory() && other.tellsHistory() || m.clusterID() != other.clusterID():
		return ident.Relate(m.history(), other.history())
	case m.recoveries() != other.recoveries():
		return ident.Unknown
	}
	return ident.Same // members of etcd, or those without a report
}

// having returns those of the members to whose history that of m has the relation.
func (m *member) having(relation ident.Relation, members []*member) []*member {
	return filter(members, func(other *member) bool { return other.responded() && m.relate(other) == relation })
}

// replacedAmong reports whether one of the members has a history that a recovery has made from m's.
func (m *member) replacedAmong(members []*member) bool {
	return len(m.having(ident.Replaced, members)) > 0
}

// checkHistories reports members that a recovery has separated.
func (f *facts) checkHistories(r *findingList, members []*member) {
	old := filter(members, func(m *member) bool { return m.details != nil && m.replacedAmong(members) })
	current := filter(members, func(m *member) bool { return m.details != nil && !slices.Contains(old, m) })
	if len(old) > 0 {
		recovered := filter(current, func(m *member) bool { return len(m.having(ident.Replaces, old)) > 0 })
		r.add("old-site-runs", nil, "recovered", namesOf(recovered), "old", namesOf(old))
	}
	current = filter(current, func(m *member) bool { return m.recoveries() > 0 })
	for _, m := range current {
		others := filter(current, func(other *member) bool {
			return other.clusterID() == m.clusterID() && m.relate(other) != ident.Same
		})
		if len(others) > 0 {
			first := slices.MinFunc(others, func(a, b *member) int { return cmp.Compare(a.ownName(), b.ownName()) })
			r.add("two-recoveries", nil, "one", m.ownName(), "other", first.ownName())
			return
		}
	}
}

// findsForeign reports whether the member reaches another cluster or founding at the peer URLs of other.
func (m *member) findsForeign(other *member) bool { return m.metrics.peer(other.id).isForeign.yes() }

// checkForeignPeers looks for members that find a foreign history at their peers' URLs, or have another one than other
// members with the same cluster id. It adds a finding for the one that finds the most. A cluster that was bootstrapped
// twice with the same flags has the same ids both times.
func (f *facts) checkForeignPeers(r *findingList, members []*member) {
	var subject *member
	var most []string
	for _, m := range members {
		if foreign := f.foreignTo(m, members); len(foreign) > len(most) {
			subject, most = m, foreign
		}
	}
	if subject == nil {
		return
	}
	advice, restored, recovered := adviceTwoClusters, restoredSide(members), recoveredSide(members)
	stale := f.staleObservers(members)
	if len(recovered) > 0 {
		advice = adviceForeignAfterRecovery + advice
	}
	if stale != nil && !slices.ContainsFunc(members, (*member).servesRecovered) {
		advice = adviceStaleObservers
	}
	if len(restored) > 0 {
		advice = adviceRestoreAll + advice
	} else if slices.ContainsFunc(members, (*member).wasRestored) {
		advice = adviceFinishRestore + advice
	}
	side := subject.having(ident.Same, members)
	if len(side) > 1 { // the sentence names only one of them
		advice = "These members are on one side: {side}.\n" + advice
	}
	r.addAdvised("foreign-peer", advice, subject, "others", enumerate(most), "side", namesOf(side),
		"restored", namesOf(restored), "recovered", namesOf(recovered), "stale", enumerate(stale))
}

// foreignTo returns the sorted names of the members that belong to another cluster than m.
func (f *facts) foreignTo(m *member, members []*member) (names []string) {
	for _, at := range m.metrics.foreign {
		if id, err := strconv.ParseUint(at, 16, 64); err == nil {
			at = f.peerName(m, id)
		}
		names = append(names, at)
	}
	if names == nil { // the two sides may have had no contact
		for _, other := range m.having(ident.Foreign, members) {
			if other.clusterID() == m.clusterID() { // otherwise it is the finding cluster-mismatch
				names = append(names, other.ownName())
			}
		}
	}
	slices.Sort(names)
	return names
}

// peerName tells which machine m means by an id. A member that a restore has left out has no name, and its peer URLs
// stand for it. If m belongs to another cluster, only its own overview has the ids that it uses.
func (f *facts) peerName(m *member, id uint64) string {
	other := f.member(id)
	if other.listed {
		return cmp.Or(other.name, other.recordedURLs(), other.hexID())
	}
	own := reportIn(m.overview, id).GetMember()
	return cmp.Or(own.GetName(), strings.Join(own.GetPeerUrls(), ", "), other.hexID())
}

func (m *member) wasRestored() bool { return m.metrics.restored.yes() }

func (m *member) servesRecovered() bool { return m.recoveries() > 0 && m.hasQuorum() }

// opposes reports whether two members are known to belong to different clusters.
func (m *member) opposes(other *member) bool {
	return m.relate(other) == ident.Foreign || m.findsForeign(other) || other.findsForeign(m)
}

// restoredSide returns the restored members. It returns nil unless the other side answers and has none, because the
// members with old data may come from an earlier restore.
func restoredSide(members []*member) []*member {
	restored := filter(members, (*member).wasRestored)
	isOpposedAmong := func(among []*member) bool {
		return slices.ContainsFunc(restored, func(m *member) bool { return slices.ContainsFunc(among, m.opposes) })
	}
	if isOpposedAmong(restored) || !isOpposedAmong(members) {
		return nil
	}
	return restored
}

// recoveredSide returns the members that share the history with the most recoveries, if any.
func recoveredSide(members []*member) []*member {
	newest := slices.MaxFunc(members, func(a, b *member) int { return cmp.Compare(a.recoveries(), b.recoveries()) })
	return filter(members, func(m *member) bool {
		return m.recoveries() > 0 && m.relate(newest) == ident.Same && !m.opposes(newest)
	})
}

// staleObservers names the listed observers that have a foreign history, if no voter is on their side.
// The others are then likely to have been bootstrapped again while those observers were away.
func (f *facts) staleObservers(members []*member) (names []string) {
	if !f.overview.GetPeerList() {
		return nil
	}
	var marked []string // the peer URLs at which the other side finds them
	// Any list will do, because a slow member may have sent its metrics, but no report.
	unmarked := func(at string) bool {
		marks := func(m *member) bool { return slices.Contains(m.details.GetMarkedPeers(), at) }
		return !slices.ContainsFunc(members, marks)
	}
	for _, m := range members {
		foreign := m.metrics.foreign
		switch {
		case foreign == nil && len(m.having(ident.Foreign, members)) == 0:
		case m.metrics.isObserver.yes() && !m.hasQuorum():
			names = append(names, m.ownName())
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
