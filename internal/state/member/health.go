package member

import (
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// checkHealth returns ErrUnhealthy if a change makes the cluster depend on a member that is connected, but sick.
// The other checks are etcd's, and see only connections. This one judges the voters after the last step, so the order
// of the steps does not matter. A change that only removes silent members, or promotes healthy ones, always passes.
func checkHealth(change command.MemberChange, before, after []Member, a *Activity) error {
	var losesHealthy, needsMore bool
	for _, s := range change.Steps {
		p := a.Peers[s.ID]
		switch was, is := votes(before, s.ID), votes(after, s.ID); {
		case was && !is && p.Connected:
			losesHealthy, needsMore = losesHealthy || !p.Sick, true
		case is && !was && (p.Faulty || !p.Connected):
			needsMore = true
		}
	}
	// A sick member may also go if that leaves too few healthy ones, because it was none of them. But the voters
	// that remain must be able to commit without it.
	unfit := func(p Peer) bool { return p.Faulty || losesHealthy && p.Sick }
	voters, sick, healthy := 0, 0, 0
	for _, m := range after {
		if m.Removed || m.Learner {
			continue
		}
		voters++
		if p := a.Peers[m.ID]; unfit(p) {
			sick++
		} else if p.Connected {
			healthy++
		}
	}
	if needsMore && sick > 0 && healthy < majority(voters) {
		return ErrUnhealthy
	}
	return nil
}

// votes reports whether id is a voter among members.
func votes(members []Member, id ident.MemberID) bool {
	return slices.ContainsFunc(members, func(m Member) bool { return m.ID == id && !m.Removed && !m.Learner })
}
