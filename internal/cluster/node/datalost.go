package node

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"holdfast/internal/cluster/transport"
)

// failDataLost stops the member because another member knows it with a different data directory. This
// directory was created later, and lacks the votes and the acknowledged entries of the other one.
func (p *Peers) failDataLost(why error) {
	id := p.self
	if errors.Is(why, transport.ErrRestoredAlone) {
		p.fail(fmt.Errorf("%w. To restore the cluster, first stop all members, and then restore each, this one "+
			"too, into an empty directory. To keep the running cluster, move %s away, and replace the member %v like "+
			"one that has lost its disk", why, p.settings.DataDir, id))
		return
	}
	p.fail(fmt.Errorf("%w, but the data is not in %s: bring it back or correct --data-dir; if it is lost, "+
		"remove the member at another one's endpoint (holdfast member remove %v) and add it again "+
		"(holdfast member add), because a member that has lost writes it acknowledged must not rejoin",
		why, p.settings.DataDir, id))
}

// recordDataLost records in the data directory that the member was stopped by failDataLost, so that
// the next start refuses at once.
func (n *Node) recordDataLost(failure error) {
	if n.Stores == nil || !errors.Is(failure, transport.ErrDataLost) {
		return
	}
	if err := n.Stores.Locked(func() error { return n.Stores.Dir.Disown(failure.Error()) }); err != nil {
		n.Logger.Error("could not record that this member has run before with another data directory; the next start must learn it from a peer again", zap.Error(err))
	}
}
