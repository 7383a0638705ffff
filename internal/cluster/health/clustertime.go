package health

import (
	"slices"

	"holdfast/internal/lib/ident"
)

// LeaderTime returns the cluster time in the last report of a peer. It is 0 unless that peer led in the term of applied
// and had applied no more, because a later entry may have renewed a lease or a token.
func (m *Monitor) LeaderTime(from ident.MemberID, applied ident.Position) uint64 {
	if r := &m.add(from).report; r.Term == applied.Term && r.Applied <= applied.Index {
		return r.Time
	}
	return 0
}

// SettledTime returns Facts.Settled of the last report of a peer. It is 0 unless that peer led in term.
func (m *Monitor) SettledTime(from ident.MemberID, term ident.Term) uint64 {
	if r := &m.add(from).report; r.Term == term {
		return r.settled
	}
	return 0
}

// SharesTime reports whether this member's reports give all peers the cluster time as exactly as entries would. They do
// not if a peer is away, and may serve clients before the next report reaches it.
// An observer that is away must not cost the voters syncs, so it does not count.
func (m *Monitor) SharesTime() bool {
	return !slices.ContainsFunc(m.peers, func(p *peer) bool {
		away := !m.reportedWithin(p, 3*reportInterval) || !p.report.Accepts
		return m.tick > 5*reportInterval/4 || !p.Observer && away
	})
}
