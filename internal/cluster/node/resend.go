package node

import (
	"time"

	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// A forward can be lost with its connection, and its sender cannot know whether it has arrived. So the sender sends a
// copy. These rules keep node.N1, with leaders of every release:
//
//   - A copy has the number of the first forward. The leader accepts a number once, and ignores one
//     that is too old for its dedupWindow. The commands of such a forward time out.
//   - A copy goes only to the leader of the forward's term. No other member knows which numbers it has accepted.
//   - Once a forward has a copy, the transport's report that one of the two was not sent proves nothing
//     about the other. Its commands stay bound to their term.

// resending is the state of a follower's copies of forwards.
type resending struct {
	due    bool          // forwards may have been lost since the last copies
	next   time.Duration // no copies are sent before this time
	copied uint64        // forwards up to this number may have a copy
}

// resend sends this follower's undecided batches of commands to the leader again if a connection was lost, at
// most once a tick. Each keeps its number, by which the leader drops duplicates. It reports whether new
// batches may follow; sent earlier, they could push those numbers out of the leader's window.
func (l *loopState) resend() bool {
	r := &l.forwarding.resending
	if !r.due {
		return true
	}
	if l.now() < r.next {
		return false
	}
	r.due = false
	for list := l.proposals.ForwardedIn(l.state.Term); len(list) > 0; {
		number, n := list[0].Number, 1
		for n < len(list) && list[n].Number == number {
			n++
		}
		l.sendForward(number, n, func(i int) *command.Command { return &list[i].Command })
		r.copied, r.next, list = max(r.copied, number), l.now()+l.settings.HeartbeatInterval, list[n:]
	}
	return true
}

// Unsent handles batches of forwarded commands that the transport certainly never sent. Their commands are
// queued again, unless the batch was also resent: that copy may have arrived, so the batch is only sent once
// more under its number.
func (p *Peers) Unsent(ms []transport.Message) {
	p.loop.run(func(l *loopState) error {
		for _, m := range ms {
			f, err := decodeForward(m.Payload)
			switch {
			case m.Kind != transport.KindForward || err != nil:
			case f.number <= l.forwarding.resending.copied:
				l.forwarding.lostTo(m.To)
			default:
				l.handleRejection(m.To, &rejection{reason: rejectRetry, term: f.term, sequences: f.sequences()})
			}
		}
		return nil
	})
}

// lostTo records that messages to a member may have been lost.
func (f *forwarding) lostTo(id ident.MemberID) {
	f.resending.due = f.resending.due || id == f.to
}
