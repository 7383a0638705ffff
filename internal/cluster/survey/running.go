package survey

import (
	"context"
	"slices"

	"holdfast/internal/lib/ident"
)

// This file has the surveys of a running member. The functions without a Network are pure.

// OtherClusters returns the answers of another cluster at the peer URLs in the settings of a running member. It asks
// only those that belong to none of its own members, because the transport checks these. --initial-cluster may be long
// out of date, so it counts only for a member that is alone, and only if the other cluster has a member at its URL.
//
// dropped says that this listed member has no data and will get none, so it must stop and ask for a new admission.
func OtherClusters(ctx context.Context, network Network, own Status, s Settings) (others []Answer, dropped bool) {
	if !s.Listed && len(own.Members) > 1 {
		return nil, false
	}
	strangers := filter(without(s.Peers, s.URLs), func(url string) bool { return !own.hasMemberAt(url) })
	answers := askMore(ctx, network, longSilence, nil, strangers)
	others = filter(answers, func(a Answer) bool {
		// --force-new-cluster leaves no trace in a history. Two members that were forced apart both lead.
		separate := !together(own.Identity, a.Identity) || own.Leads != 0 && a.Leads != 0 && a.Member != own.Member
		return a.runs() && separate && (s.Listed || a.hasMemberAt(s.URLs...))
	})
	return others, s.Listed && isDropped(own.Identity, answers)
}

// isDropped reports whether a newcomer without data waits in vain, because there is a leader, and none has it as a
// member. It was removed, or its cluster was restored. No hello tells it so, because it knows nobody to call.
//
// Its admission was committed before it got its id, so only a leader that is behind or about to step down can be wrong.
// That costs a second admission, and no data.
func isDropped(own Identity, answers []Answer) bool {
	leaders := filter(answers, func(a Answer) bool {
		return a.runs() && a.Leads != 0 && ident.Relate(own, a.Identity) != ident.Replaces
	})
	hasIt := func(a Answer) bool { return together(own, a.Identity) && a.member(own.Member) != nil }
	return own.NoData && len(leaders) > 0 && !slices.ContainsFunc(leaders, hasIt)
}

func (s *Status) hasMemberAt(urls ...string) bool {
	return slices.ContainsFunc(s.Members, func(m Member) bool { return overlap(m.PeerURLs, urls) })
}

// AskRival is the survey that a hello with the peer at urls has asked for. rival is that peer's answer, which is empty
// if there is none. The caller passes it to ReplacedIn.
//
// yield says whether this member must believe the rival, if that claims that it has lost its data or was removed. A
// restored member does so only if the rival has a quorum (V5). The quorum is counted from fresh answers, because a
// member that was paused or cut off may still believe in its leader. Any other member believes a voter (V8).
func AskRival(ctx context.Context, network Network, own Status, urls []string) (rival Answer, yield bool) {
	ask := func(urls []string) []Answer {
		answers := askMore(ctx, network, longSilence, nil, urls[:min(len(urls), maxFollowed)])
		return filter(answers, func(a Answer) bool {
			return a.runs() && a.Cluster == own.Cluster && a.Member != own.Member
		})
	}
	answers := ask(urls)
	if len(answers) == 0 {
		return Answer{}, false
	}
	switch rival = answers[0]; {
	case rival.Last() != own.Last(): // no claim decides between the histories of a recovery
		return rival, false
	case !own.Restored:
		// A voter may hold writes that this member's id has acknowledged with its earlier directory (H1). The list lets
		// voters bootstrap without the observers, so an observer's claim shows no mistake.
		return rival, rival.View().Voters.Has(ident.MemberID(rival.Member))
	case own.Established(false):
		// A restored cluster of one is its own quorum from the start, which says nothing about the operator's intent.
		return rival, false
	}
	var others []string
	for _, m := range rival.Members {
		if m.ID != own.Member && m.ID != rival.Member {
			others = append(others, m.PeerURLs...)
		}
	}
	return rival, rival.keepsQuorum(append(ask(others), rival))
}

// ReplacedIn returns the lineage of a running member whose recovery has replaced the history of this one (V6).
//
// A newcomer without data needs the same proof as any other member. The recovered member may be left over beside a
// later cluster, which has admitted the newcomer and would only admit it again. isDropped says when it must leave.
func (s *Status) ReplacedIn(answers []Answer) (_ ident.Lineage, replaced bool) {
	own := s.Identity
	own.NoData = false
	return replacedIn(own, answers)
}

// Established reports whether this member's cluster may hold acknowledged writes, so that it doubts a stranger's claim
// (V8). listsOthers says that the member has a peer list with other members.
//
// A lone member without such a list is never established. It may be the emptied first member of a cluster that has
// grown by "member add", and only strangers can tell it so (H1).
func (s *Status) Established(listsOthers bool) bool {
	return s.hadQuorum() && (len(s.Members) > 1 || listsOthers)
}

// hadQuorum reports whether the member's cluster has ever had a leader. Its members then publish their names, which may
// be in the log alone after a crash.
func (s *Status) hadQuorum() bool {
	return s.Unapplied || slices.ContainsFunc(s.Members, func(m Member) bool { return m.Name != "" })
}
