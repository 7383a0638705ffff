package node

import (
	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/mailbox"
)

// loopInput has the queues through which other goroutines reach the loop. None of its methods blocks.
type loopInput struct {
	inbox    inbox                                   // messages from other members
	tasks    mailbox.Mailbox[func(*loopState) error] // see run
	finished mailbox.Mailbox[replica.Work]           // from the writer and the applier; its channel wakes the loop
}

// signal wakes the loop.
func (in *loopInput) signal() { in.finished.Signal() }

// run passes a function to the loop, which runs it in its next turn.
func (in *loopInput) run(do func(*loopState) error) {
	in.tasks.Put(do)
	in.signal()
}
