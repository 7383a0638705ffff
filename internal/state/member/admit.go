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
	ErrNotSilent = errors.New("the member with this peer URL has not been silent for 5 s yet")
)

// Roll is what the leader knows when it compares the members with its list of peer URLs.
type Roll struct {
	Leader  ident.MemberID
	Members []Member // without the removed ones
	List    []string
	// Silent says for how long each member has not been connected to the leader. Connected members are missing.
	Silent      map[ident.MemberID]time.Duration
	MaxLearners int
}

// In reports whether one of the member's peer URLs is in list.
func (m Member) In(list []string) bool {
	return slices.ContainsFunc(m.PeerURLs, func(url string) bool { return slices.Contains(list, url) })
}

// Unwanted reports whether m is silent and not listed. A list that lacks the leader is probably not meant for this
// cluster, or has other URLs for the same members. It makes no member unwanted.
func (r Roll) Unwanted(m Member) bool {
	_, silent := r.Silent[m.ID]
	return silent && !m.In(r.List) && slices.ContainsFunc(r.Members, func(l Member) bool { return l.ID == r.Leader && l.In(r.List) })
}

// Admit returns the change that makes an empty newcomer at url a learner with the new id. The change also removes the
// silent member whose place the newcomer takes, and a silent learner if there is no room for another. It must still
// pass the strict Check, which would accept the removal of a connected member, though.
func Admit(r Roll, url string, id ident.MemberID) (command.MemberChange, error) {
	if !slices.Contains(r.List, url) {
		return command.MemberChange{}, ErrNotListed
	}
	var change command.MemberChange
	left := slices.Clone(r.Members)
	removeOne := func(match func(Member) bool) {
		if i := slices.IndexFunc(left, match); i >= 0 {
			change.Steps = append(change.Steps, command.MemberStep{Op: command.RemoveMember, ID: left[i].ID})
			left = slices.Delete(left, i, i+1)
		}
	}
	hasURL := func(m Member) bool { return slices.Contains(m.PeerURLs, url) }
	gone := func(m Member) bool { return r.Unwanted(m) && r.Silent[m.ID] >= ReplaceAfter }
	if i := slices.IndexFunc(left, hasURL); i < 0 {
		removeOne(func(m Member) bool { return !m.Learner && gone(m) })
	} else if silence, silent := r.Silent[left[i].ID]; !silent {
		return change, ErrURLInUse
	} else if silence < ReplaceAfter {
		return change, ErrNotSilent
	} else {
		removeOne(hasURL)
	}
	learners := 0
	for _, m := range left {
		if m.Learner {
			learners++
		}
	}
	if learners >= r.MaxLearners {
		removeOne(func(m Member) bool { return m.Learner && (gone(m) || r.Silent[m.ID] >= YieldAfter) })
	}
	change.Steps = append(change.Steps, command.MemberStep{Op: command.AddLearner, ID: id, PeerURLs: []string{url}})
	return change, nil
}
