// Package peerlist lets a list of peer URLs (--peers) decide who is a member. The leader admits listed newcomers and
// removes unlisted members. Package survey has the rules of a newcomer, H1 and H2.
//
// Invariants:
//
//	H3  Silence alone removes no voter. It must also be gone from the list, or a newcomer must claim its URL.
//	H4  Every change is made by the leader that has decided it, and passes the strict member.Check. A lost majority is
//	    never repaired.
//
// Use: a member reads the list from a Source, and has a Keeper while it runs.
package peerlist

import "holdfast/internal/state/member"

// List returns the current list. With an error it returns the last good one.
type List func() (member.List, error)
