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
	if !errors.Is(why, transport.ErrRestoredAlone) {
		why = fmt.Errorf("%w, but the data is not in %s: bring it back or correct --data-dir", why, p.settings.DataDir)
	}
	p.fail(why)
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
