package peerlist

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/state/member"
)

// answer is the status of another listed member, or why there is none.
type answer struct {
	Status
	from string
	err  error
}

// view is what a newcomer knows after it has asked all other listed members.
type view struct {
	self, token  string
	list, pledge []string // sorted peer URLs; pledge is nil if there is none
	answers      []answer
}

// action is the next step of a newcomer.
type action int

const (
	wait   action = iota
	pledge        // record the list, unless something else forbids a new cluster
	found         // create the member of the cluster that the pledge defines
	join          // ask the leader for admission
)

type decision struct {
	action action
	leader string // for join
	why    string // for wait
}

func waitBecause(format string, args ...any) decision {
	return decision{why: fmt.Sprintf(format, args...)}
}

// genesis returns the ids of the cluster that a token and a list define, and of its member at self. Both are 0 if self
// is not in the list.
func genesis(token string, list []string, self string) (cluster, id ID) {
	members := make([]member.Member, len(list))
	for i := range list {
		members[i].PeerURLs = list[i : i+1]
	}
	made, members, _ := member.Genesis(token, members) // after an error there are no members
	for _, m := range members {
		if m.PeerURLs[0] == self {
			return ID(made), ID(m.ID)
		}
	}
	return 0, 0
}

// decide returns what a member without data does next. It is the rule for founding (H1, H2).
func decide(v view) decision {
	planned, _ := genesis(v.token, v.list, v.self)
	pledged, id := genesis(v.token, v.pledge, v.self)
	var silent, differing, unpledged []string
	var holders []answer // the members that have data
	begun, spent := false, false
	for _, a := range v.answers {
		switch {
		case a.err != nil:
			silent = append(silent, fmt.Sprintf("%s (%v)", a.from, a.err))
		case a.Cluster != 0:
			holders = append(holders, a)
			begun = begun || a.Cluster == pledged
			spent = spent || slices.Contains(a.Ran, id) || slices.Contains(a.Removed, id)
		case a.URL != a.from:
			silent = append(silent, fmt.Sprintf("%s (the member that answers there is listed as %q)", a.from, a.URL))
		case a.Planned != planned:
			differing = append(differing, a.from)
		case a.Pledged != planned:
			unpledged = append(unpledged, a.from)
		}
	}
	switch {
	case planned == 0:
		return waitBecause("the list no longer has this member's peer URL %s", v.self)
	case begun && !spent && !slices.ContainsFunc(holders, func(a answer) bool { return a.Cluster != pledged }):
		return decision{action: found} // another founder has seen all pledges
	case holders != nil:
		return findLeader(holders, len(v.list), silent)
	case silent != nil:
		return waitBecause("a new cluster needs an answer from every listed member; no answer from: %s", strings.Join(silent, ", "))
	case differing != nil:
		return waitBecause("a new cluster needs the same list and --initial-cluster-token on every member; they differ at %s", strings.Join(differing, ", "))
	case pledged != planned:
		return decision{action: pledge}
	case unpledged != nil:
		return waitBecause("not ready to create the cluster yet: %s; if that lasts, see the log there", strings.Join(unpledged, ", "))
	}
	return decision{action: found}
}

// findLeader returns the decision of a newcomer that has found members with data. If these belong to several clusters,
// it joins only one that has a majority of the list. Otherwise it might choose an empty one that was made by mistake.
func findLeader(holders []answer, listed int, silent []string) decision {
	var leader answer
	var where []string
	size := map[ID]int{}
	for _, a := range holders {
		size[a.Cluster]++
		where = append(where, fmt.Sprintf("%s (cluster %v)", a.from, a.Cluster))
	}
	for _, a := range holders {
		if a.Leads > leader.Leads && (len(size) == 1 || size[a.Cluster] > listed/2) {
			leader = a
		}
	}
	switch {
	case leader.Leads != 0:
		return decision{action: join, leader: leader.from}
	case len(size) > 1:
		return waitBecause("the listed members have the data of different clusters: %s; stop those that do not belong, and move their data away", strings.Join(where, ", "))
	}
	why := "there is data at " + strings.Join(where, ", ") + ", but no listed member is a leader that could admit this one: a majority must be running with its data, " +
		"or a survivor has to start with --force-new-cluster"
	if silent != nil {
		why += "; no answer from: " + strings.Join(silent, ", ")
	}
	return decision{why: why}
}
