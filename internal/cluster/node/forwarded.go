package node

import (
	"cmp"
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Limits for the commands that a leader holds for one other member before they are packed. A member
// forwards less than that; see forward.go.
const (
	maxLaneCount = 1 << 16
	maxLaneBytes = 64 << 20
)

// forwardedQueue holds the commands that other members have forwarded to this leader and that are
// not in an entry yet. They belong to one term. Each member has a queue of its own, a lane. An
// entry takes commands from all lanes equally, so no member is starved. The loop owns the queue.
//
// The numbers of the forwards that have arrived are remembered after the term, until this member leads again.
type forwardedQueue struct {
	term     ident.Term // last term in which this member accepted forwards; 0 if there is none
	ended    bool       // this member no longer leads in that term
	lanes    []*lane    // ordered by member; only members that have sent commands in this term
	seen     map[memberBoot]*dedupWindow
	count    int
	bytes    int
	nextLane int // the lane from which the next entry takes first
}

// memberBoot identifies one run of one member.
type memberBoot struct {
	member ident.MemberID
	boot   uint64
}

// lane holds the waiting commands of one member.
type lane struct {
	member   ident.MemberID
	commands []command.Command // oldest first
	bytes    int
}

// beginTerm starts a term with empty lanes.
func (g *forwardedQueue) beginTerm(term ident.Term) {
	*g = forwardedQueue{term: term, seen: make(map[memberBoot]*dedupWindow)}
}

// endTerm drops the lanes when this member no longer leads.
func (g *forwardedQueue) endTerm() {
	*g = forwardedQueue{term: g.term, ended: true, seen: g.seen}
}

// markSeen reports whether a forward with this number arrives for the first time. A second copy must
// not be accepted, and not refused either, because the first copy may be in the log.
func (g *forwardedQueue) markSeen(from memberBoot, number uint64) bool {
	w := g.seen[from]
	if w == nil {
		w = new(dedupWindow)
		g.seen[from] = w
	}
	return w.add(number)
}

// hasRoom reports whether a member's lane accepts one more forward.
func (g *forwardedQueue) hasRoom(member ident.MemberID) bool {
	l := g.lane(member)
	return len(l.commands) < maxLaneCount && l.bytes < maxLaneBytes
}

// lane returns a member's lane, and creates it if there is none.
func (g *forwardedQueue) lane(member ident.MemberID) *lane {
	i, found := slices.BinarySearchFunc(g.lanes, member, func(l *lane, id ident.MemberID) int { return cmp.Compare(l.member, id) })
	if !found {
		g.lanes = slices.Insert(g.lanes, i, &lane{member: member})
	}
	return g.lanes[i]
}

// put queues a command that a member has forwarded, in that member's own queue
// (lane). A renewal of leases goes before its other commands, so that a backlog
// does not let leases expire.
func (g *forwardedQueue) put(member ident.MemberID, c command.Command) {
	l := g.lane(member)
	at := len(l.commands)
	if c.Kind == command.KindLeaseRenew {
		at = l.renewals()
	}
	l.commands = slices.Insert(l.commands, at, c)
	l.bytes += len(c.Payload)
	g.count++
	g.bytes += len(c.Payload)
}

// renewals returns the number of renewals of leases in the lane.
func (l *lane) renewals() (n int) {
	for n < len(l.commands) && l.commands[n].Kind == command.KindLeaseRenew {
		n++
	}
	return n
}

// busyLanes returns the number of lanes with waiting commands.
func (g *forwardedQueue) busyLanes() (lanes int) {
	for _, l := range g.lanes {
		if len(l.commands) > 0 {
			lanes++
		}
	}
	return lanes
}

// take appends forwarded commands for the next entry to batch. Each member's queue (lane) gives one command
// or up to share bytes, until the entry has packBytes. The first lane rotates, so that no member is starved.
// Renewals of leases are always taken.
func (g *forwardedQueue) take(batch []command.Command, share int) []command.Command {
	g.nextLane++
	for k, total := 0, 0; k < len(g.lanes); k++ {
		l := g.lanes[(g.nextLane+k)%len(g.lanes)]
		bytes, i := 0, 0
		for ; i < len(l.commands); i++ {
			n := len(l.commands[i].Payload)
			if l.commands[i].Kind != command.KindLeaseRenew && (total >= packBytes || i > 0 && bytes+n > share) {
				break
			}
			bytes += n
			batch = append(batch, l.commands[i])
		}
		l.commands = slices.Delete(l.commands, 0, i)
		l.bytes -= bytes
		g.count -= i
		g.bytes -= bytes
		total += bytes
	}
	return batch
}

// dedupWindow remembers which numbers of an ascending series have arrived. Numbers below its reach
// count as known, because it is better to lose a forward than to accept it twice.
type dedupWindow struct {
	highest uint64
	before  uint64 // bit i is set if highest-1-i has arrived
}

const dedupWindowSize = 64

// add records a number and reports whether it is new. w.before is a bitmap of
// the dedupWindowSize numbers below the highest; older ones count as seen.
func (w *dedupWindow) add(number uint64) bool {
	switch {
	case number > w.highest:
		step := number - w.highest
		if step > dedupWindowSize {
			w.before = 0
		} else {
			w.before = w.before<<step | 1<<(step-1)
		}
		if w.highest == 0 {
			w.before = 0 // nothing had arrived before
		}
		w.highest = number
		return true
	case number == w.highest || w.highest-number > dedupWindowSize:
		return false
	}
	bit := uint64(1) << (w.highest - number - 1)
	if w.before&bit != 0 {
		return false
	}
	w.before |= bit
	return true
}
