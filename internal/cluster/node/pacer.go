package node

import (
	"time"

	"holdfast/internal/cluster/proposal"
	"holdfast/internal/state/command"
)

// pacer decides when the loop proposes: when a leader packs the waiting commands into an entry, when a follower
// forwards them, and when a new commit index is written. It has no clock and no lock. The loop records in it what has
// happened, and asks it with the time and the size of the queue. The benchmark's rows of puts depend on every rule.
type pacer struct {
	spacing     spacing
	appending   int           // appends that the writer has not finished
	lastEntry   time.Duration // when an entry was last made
	lastForward time.Duration // when commands were last forwarded
}

// packBytes is about how many bytes of commands go into one entry; a larger command gets its own entry. When that many
// bytes wait, an entry is made even if the log is still busy with the previous one.
const packBytes = 1 << 20

// packWait is how long commands wait for a busy log. After that they are packed anyway, so that the
// followers receive them even if this member's disk stalls.
const packWait = 20 * time.Millisecond

// fewCommands is the most undecided commands with which a new commit index may be postponed. With more, writing it
// costs less than it saves: meanwhile commands gather for the next entry. While entries are spaced they gather anyway.
const fewCommands = 2

// maxAppending is how many appends the writer may have before packing waits for one to finish.
const maxAppending = 16

// timeInterval is the age of the newest entry at which an entry is made that carries only the time.
const timeInterval = 250 * time.Millisecond

// mayPack reports whether the leader should put its waiting commands into an entry now; bytes is the size of
// all undecided ones. Below packBytes it waits while the log is busy, and for a minimum gap between entries,
// so that more writes share a sync. wakeAt is the end of that gap, or 0 if a finished append or a tick will
// wake the loop.
func (p *pacer) mayPack(now time.Duration, bytes int) (ok bool, wakeAt time.Duration) {
	little := bytes < packBytes
	if p.appending > 0 && (little || p.appending >= maxAppending) && now-p.lastEntry < packWait {
		return false, 0
	}
	if gapEnds := p.lastEntry + p.spacing.gap(); little && now < gapEnds {
		return false, gapEnds
	}
	return true, 0
}

// packed records an entry with commands of this member and of others.
func (p *pacer) packed(now time.Duration, own []*proposal.Proposal, forwarded []command.Command) {
	p.lastEntry = now
	p.spacing.packed(now, len(own)+len(forwarded))
	for _, o := range own {
		p.spacing.noteWriter(&o.Command)
	}
	for i := range forwarded {
		p.spacing.noteWriter(&forwarded[i])
	}
}

// mayLogTime reports whether a leader makes an entry that carries only the time, if it is asked to.
func (p *pacer) mayLogTime(now time.Duration) bool { return now-p.lastEntry >= timeInterval }

// mayForward reports whether a follower forwards its waiting commands now, while others are in flight. New commands
// gather until they are half as many, for at most packWait.
func (p *pacer) mayForward(now time.Duration, waiting, inFlight, inFlightBytes int) bool {
	gathers := waiting*2 < inFlight && now-p.lastForward < packWait
	return !gathers && belowForwardLimits(inFlight, inFlightBytes)
}

// mayPostponeCommit reports whether a sole voter saves a write: a new commit index waits for the next append or tick.
func (p *pacer) mayPostponeCommit(undecided int) bool {
	return p.spacing.gap() > 0 || undecided <= fewCommands
}
