// Package health decides whether a member can serve requests that need a majority.
package health

// A Fault is the reason why a member cannot serve requests that need a majority. Members send the
// numbers to each other, so they never change.
type Fault uint8

const (
	None           Fault = 0
	LogStalled     Fault = 1 // a write to the log does not finish
	ApplierStalled Fault = 2 // committed entries are not applied
	CutOff         Fault = 3 // the member has no working links to a majority of the voters
	LeaderUnheard  Fault = 4 // another member has a leader that this member cannot hear
)

// State is the health of a member. The zero value is a healthy member.
type State struct {
	Fault Fault

	// TurnsAway is set if the member refuses calls that need a majority, so that clients try another
	// member. A member with a Fault keeps its clients if it knows that no other member is better off.
	TurnsAway bool

	// MajorityElsewhere is set if the member turns clients away and has recent word of a working
	// majority. Without it, the member may be the only one left.
	MajorityElsewhere bool
}

// Reason describes the fault for operators. It is "" for a healthy member.
func (s State) Reason() string {
	switch s.Fault {
	case None:
		return ""
	case LogStalled:
		return "its disk does not finish writes to the log"
	case ApplierStalled:
		return "it does not apply committed entries"
	case CutOff:
		return "it has no working links to a majority of the voters"
	case LeaderUnheard:
		return "it cannot hear the leader that other members follow"
	}
	return "it has a fault that this release does not know"
}
