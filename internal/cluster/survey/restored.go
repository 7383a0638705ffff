package survey

import (
	"context"
	"slices"
)

// AskRival is for a running member that the peer at urls refuses, because one of them was restored or recovered. It
// asks that peer and the members that it names. rival is the peer's answer, which is empty if there is none.
//
// yield says whether the restored member must stop (V5). The peer's quorum is counted from fresh answers, because a
// member that was paused or cut off may still believe in its leader.
func AskRival(ctx context.Context, network Network, own Status, urls []string) (rival Answer, yield bool) {
	ask := func(urls []string) []Answer {
		answers := Ask(ctx, network, Directory{}, Settings{Peers: urls[:min(len(urls), maxFollowed)]})
		return filter(answers, func(a Answer) bool {
			return a.Err == nil && a.Cluster == own.Cluster && a.Member != 0 && a.Member != own.Member
		})
	}
	answers := ask(urls)
	if len(answers) == 0 {
		return Answer{}, false
	}
	// No quorum decides between the histories of a recovery. The caller asks Identity.ReplacedIn.
	if rival = answers[0]; rival.Last() != own.Last() {
		return rival, false
	}
	// A member of a restored cluster that has had a quorum may hold acknowledged writes. A single member is its own
	// quorum from the start, so that says nothing about the operator's intent.
	if len(own.Members) > 1 && own.hadQuorum() {
		return rival, false
	}
	var others []string
	for _, m := range rival.Members {
		if m.ID != own.Member && m.ID != rival.Member {
			others = append(others, m.PeerURLs...)
		}
	}
	return rival, rival.hasMajorityIn(append(ask(others), rival))
}

// hadQuorum reports whether the member's cluster has ever committed an entry. Its members then publish their names.
func (s *Status) hadQuorum() bool {
	return slices.ContainsFunc(s.Members, func(m Member) bool { return m.Name != "" })
}

// disregards reports whether the answer a must not keep this directory from serving (V5). That is so if the directory
// was restored, and a comes from the remains of a cluster that it has never been part of.
func (d *Directory) disregards(a Answer, answers []Answer) bool {
	met := a.Incarnation != 0 && d.Met[a.Member] == a.Incarnation
	// After a power cut, the names may be in the uncommitted part of the peer's log. Whom it has met is durable.
	hasRun := a.hadQuorum() || a.Met[d.Member] != 0
	lostQuorum := hasRun && !a.hasMajorityIn(answers)
	return d.Restored && !met && lostQuorum
}
