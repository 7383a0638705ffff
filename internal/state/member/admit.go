package member

import (
	"errors"
	"slices"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

const (
	// ReplaceAfter is how long a member must be silent before a newcomer can take its place.
	ReplaceAfter = time.Duration(HealthInterval)
	// YieldAfter is how long a listed learner must be silent before it gives up its place to a newcomer with another URL.
	YieldAfter = 10 * time.Minute
)

// Errors of Admit.
var (
	ErrNotListed = errors.New("the leader's list does not have this peer URL")
	ErrURLInUse  = errors.New("a connected member has this peer URL, so two processes claim one address")
	ErrNotSilent = errors.New("the member whose place this one takes has not been silent for 5 s yet")
)

// Roll is what the leader knows when it compares the members with its list of peer URLs.
type Roll struct {
	Leader  ident.MemberID
	Members []Member // without the removed ones
	List    []string
	// Observers are the peer URLs in List whose role is observer.
	Observers []string
	// Silent says for how long each member has not been connected to the leader. Connected members are missing.
	Silent      map[ident.MemberID]time.Duration
	MaxLearners int
}

// In reports whether one of the member's peer URLs is in list.
func (m Member) In(list []string) bool {
	return slices.ContainsFunc(m.PeerURLs, func(url string) bool { return slices.Contains(list, url) })
}

// Unwanted reports whether m is silent and not listed. A list that lacks the leader may not be meant for this cluster, or
// may have other URLs for the same members. It counts only if it has a connected voter, and has no room for m.
func (r Roll) Unwanted(m Member) bool {
	connected := func(o Member) bool { return !o.Learner && !r.isSilent(o) }
	full := count(r.Members, connected) >= r.listedVoters() &&
		count(r.Members, func(o Member) bool { return connected(o) && o.In(r.List) }) > 0
	return r.isSilent(m) && !m.In(r.List) && (r.listsLeader() || full && !m.Learner)
}

func (r Roll) listedVoters() int { return len(r.List) - len(r.Observers) }

func (r Roll) isSilent(m Member) bool {
	_, silent := r.Silent[m.ID]
	return silent
}

func (r Roll) listsLeader() bool {
	return slices.ContainsFunc(r.Members, func(m Member) bool { return m.ID == r.Leader && m.In(r.List) })
}

func count(members []Member, match func(Member) bool) (n int) {
	for _, m := range members {
		if match(m) {
			n++
		}
	}
	return n
}

// Admit returns the change that makes an empty newcomer at url a learner with the new id. The change also removes the
// silent member whose place the newcomer takes, and a silent learner if there is no room for another. Only listed learners
// count towards MaxLearners, so that an operator's own do not stop the healing. The change must still pass the strict Check.
// A newcomer whose role is observer takes only the place at its own URL, and needs no room among the learners.
func Admit(r Roll, url string, id ident.MemberID) (command.MemberChange, error) {
	if !slices.Contains(r.List, url) {
		return command.MemberChange{}, ErrNotListed
	}
	var change command.MemberChange
	remaining := slices.Clone(r.Members)
	removeOne := func(match func(Member) bool) bool {
		i := slices.IndexFunc(remaining, match)
		if i >= 0 {
			change.Steps = append(change.Steps, command.MemberStep{Op: command.RemoveMember, ID: remaining[i].ID})
			remaining = slices.Delete(remaining, i, i+1)
		}
		return i >= 0
	}
	// If the voters fill the list, the newcomer is one of them under another URL, even if the list lacks the leader too.
	full := count(r.Members, func(m Member) bool { return !m.Learner }) >= r.listedVoters()
	observer := slices.Contains(r.Observers, url)
	replaceable := func(m Member) bool {
		goneVoter := !m.Learner && r.isSilent(m) && !m.In(r.List)
		return !observer && goneVoter && (full || r.listsLeader())
	}
	hasURL := func(m Member) bool { return slices.Contains(m.PeerURLs, url) }
	if i := slices.IndexFunc(remaining, hasURL); i >= 0 {
		if replaceable = hasURL; !r.isSilent(remaining[i]) {
			return change, ErrURLInUse
		}
	}
	if !removeOne(func(m Member) bool { return replaceable(m) && r.Silent[m.ID] >= ReplaceAfter }) && slices.ContainsFunc(remaining, replaceable) {
		return change, ErrNotSilent
	}
	add := command.MemberStep{Op: command.AddLearner, ID: id, PeerURLs: []string{url}}
	if observer {
		add.Op = command.AddObserver
		change.Steps = append(change.Steps, add)
		return change, nil
	}
	learner := func(m Member) bool { return m.Learner && !m.Observer && m.In(r.List) }
	if count(remaining, learner) >= r.MaxLearners {
		removeOne(func(m Member) bool { return learner(m) && r.Silent[m.ID] >= YieldAfter })
	}
	if count(remaining, learner) >= r.MaxLearners {
		return command.MemberChange{}, ErrTooManyLearners
	}
	change.Steps = append(change.Steps, add)
	return change, nil
}
