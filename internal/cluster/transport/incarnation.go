package transport

import (
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"holdfast/internal/lib/ident"
)

// incarnations are the random numbers of the other members' data directories, as this member has first seen them.
//
// A member with an emptied data directory gets its old id again, because the id follows from the token and the URLs.
// But it has lost its votes and the entries that it had acknowledged. So the first known incarnation of a member stays
// valid, and every other one is refused (P8). 0 means unknown.
type incarnations struct {
	persist func(known map[ident.MemberID]uint64) error // stores the map durably; may be nil

	adding sync.Mutex                                // held while a new member is added
	known  atomic.Pointer[map[ident.MemberID]uint64] // the map is never modified, only replaced
}

// maxIncarnations is the number of members beyond which those that are not peers are forgotten.
const maxIncarnations = 1024

// of returns the known incarnation of a member, or 0.
func (i *incarnations) of(id ident.MemberID) uint64 { return (*i.known.Load())[id] }

// check compares the incarnation of a member, the random id of its data directory, with the one seen at the
// first contact, or stores it durably if this is the first. A different one is ErrPeerDataLost. If there are too
// many, members for which needed returns false are forgotten.
func (i *incarnations) check(id ident.MemberID, incarnation uint64, needed func(ident.MemberID) bool) error {
	if i.of(id) == incarnation {
		return nil
	}
	i.adding.Lock()
	defer i.adding.Unlock()
	switch known := i.of(id); {
	case known == incarnation:
		return nil
	case known != 0:
		return peerDataLost(id)
	}
	next := map[ident.MemberID]uint64{}
	maps.Copy(next, *i.known.Load())
	if len(next) >= maxIncarnations {
		maps.DeleteFunc(next, func(id ident.MemberID, _ uint64) bool { return !needed(id) })
	}
	next[id] = incarnation
	if i.persist != nil {
		if err := i.persist(next); err != nil {
			return fmt.Errorf("record the first contact with member %v: %w", id, err)
		}
	}
	i.known.Store(&next)
	return nil
}

// peerDataLost returns the error for a member that has come back with another data directory.
func peerDataLost(id ident.MemberID) error {
	return fmt.Errorf("member %v: %w", id, ErrPeerDataLost)
}

// checkIncarnation checks the incarnation that a peer has sent, and stores it at the first contact.
func (t *Transport) checkIncarnation(id ident.MemberID, incarnation uint64) error {
	return t.incarnations.check(id, incarnation, func(id ident.MemberID) bool { return t.peer(id) != nil })
}

// Met returns the incarnation of another member at its first connection, even before a restart, or 0 if there was none.
func (t *Transport) Met(id ident.MemberID) uint64 { return t.incarnations.of(id) }
