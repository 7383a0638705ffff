package health

import (
	"slices"
	"time"

	"holdfast/internal/cluster/admission"
	"holdfast/internal/cluster/quorum"
	"holdfast/internal/lib/ident"
)

// report is what a member tells every other member several times per election timeout. reportwire.go encodes it.
type report struct {
	summary
	links []link
	extension
	sent       []uint64 // for each link, Peer.Sent
	offer      admission.Offer
	settled    uint64 // Facts.Settled
	expiryRoom int64  // Facts.ExpiryRoom
	footprint  int64  // Facts.Footprint
	history    History
	claim      quorum.Claim
	wholeClaim bool        // otherwise claim has only Reached
	arbiter    Arbitration // is left out if it is zero
}

// extension has the fields that follow the links.
type extension struct {
	Patience time.Duration // as the sender's own election timeout gives it
	Ample    bool          // its disk has ample room
	Time     uint64        // Facts.Time
}

type summary struct {
	Version  uint8
	Fault    Fault // as found now, without hysteresis
	Standing standing
	Accepts  bool  // it has started, its state is trusted, and it does not turn clients away
	Pauses   uint8 // recent pauses of its loop, at most manyPauses
	Term     ident.Term
	Leader   ident.MemberID
	Applied  ident.Index
	Waiting  time.Duration // the longest of the current stalls of log, applier and loop
}

// standing says how far a member is connected, by links that have worked a moment ago.
type standing uint8

const (
	isolated standing = 0
	electing standing = 1 // it has links to a majority, but none to a leader
	led      standing = 2 // it leads a majority, or has a link to a leader that does
)

// link is the sender's view of its link with another member.
type link struct {
	Peer    ident.MemberID
	Silence time.Duration // since the sender has last heard the peer, or since the peer's data has stopped arriving
	Up      time.Duration // for how long both have heard each other; 0 if they do not
}

// linkTo returns the sender's link with a member. It is zero if the sender does not know the member yet.
func (r *report) linkTo(id ident.MemberID) link {
	for _, l := range r.links {
		if l.Peer == id {
			return l
		}
	}
	return link{}
}

// sentTo returns how many bytes of data the sender has sent to a member.
func (r *report) sentTo(id ident.MemberID) uint64 {
	if i := slices.IndexFunc(r.links, func(l link) bool { return l.Peer == id }); i >= 0 {
		return r.sent[i]
	}
	return 0
}
