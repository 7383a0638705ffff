package node

import (
	"fmt"
	"time"
)

// stalledAfter is how long the loop may miss its ticks, or a write to the log may take, before the
// member counts as stuck. A machine that is only busy or slow takes less.
const stalledAfter = time.Minute

// Stalled returns an error if the member has been stuck for a minute. Either its loop does not turn
// or the disk does not respond.
func (n *Node) Stalled() error {
	if at := time.Duration(n.lastTick.Load()); at > 0 && n.now()-at > stalledAfter {
		return fmt.Errorf("the member has made no progress for %v", (n.now() - at).Round(time.Second))
	}
	if began := time.Duration(n.writer.writeStarted.Load()); began > 0 && n.now()-began > stalledAfter {
		return fmt.Errorf("the disk has not finished a write to the log for %v", (n.now() - began).Round(time.Second))
	}
	return nil
}
