package node

import (
	"slices"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/member"
)

// peers holds the members that this one talks to, as of the last applied membership change.
type peers struct {
	node    *Node
	removed atomic.Pointer[map[ident.MemberID]bool]
	current struct {
		sync.Mutex
		members []member.Member // the members as last passed to the transport
	}
}

// updateTransport passes the current members to the transport, and the removed ones, whose connections it must refuse.
func (p *peers) updateTransport() {
	n := p.node
	p.current.Lock()
	defer p.current.Unlock()
	members := n.Replica.Machine().AllMembers()
	p.current.members = members
	var list []transport.Peer
	var gone []ident.MemberID
	removed := make(map[ident.MemberID]bool)
	for _, m := range members {
		switch {
		case m.Removed:
			gone = append(gone, m.ID)
			removed[m.ID] = true
		default:
			list = append(list, transport.Peer{ID: m.ID, URLs: slices.Clone(m.PeerURLs)})
		}
	}
	p.removed.Store(&removed)
	n.Transport.SetPeers(list, gone)
}

// checkChanged calls updateTransport if the members have changed. It is called with every batch, so
// it compares the slices by address. It runs before the callers of the batch are answered. So when
// a caller learns that a member was added, this member already talks to the new one.
func (p *peers) checkChanged() {
	n := p.node
	members := n.Replica.Machine().AllMembers()
	p.current.Lock()
	previous := p.current.members
	p.current.Unlock()
	if len(members) == len(previous) && (len(previous) == 0 || &members[0] == &previous[0]) {
		return
	}
	p.updateTransport()
	for _, m := range members {
		if m.ID == n.Identity.Member && m.Removed {
			p.stopRemoved(ErrRemoved)
		}
	}
}

// IsRemoved reports whether this member knows that another one was removed.
func (n *Node) IsRemoved(id ident.MemberID) bool {
	removed := n.peers.removed.Load()
	return removed != nil && (*removed)[id]
}

// stopRemoved stops the member because the cluster has removed it. It runs on for an election timeout,
// because the other members may need what it still has to send.
func (p *peers) stopRemoved(why error) {
	p.node.runOnLoop(func(l *loopState) error {
		if l.stopAt == 0 {
			l.node.Logger.Info("the cluster has removed this member; stopping", zap.Error(why))
			l.stopAt, l.stopCause = l.node.now()+l.node.ElectionTimeout, why
		}
		return nil
	})
}

// runOnLoop passes a function to the loop, which runs it in its next turn.
func (n *Node) runOnLoop(do func(*loopState) error) {
	n.loopTasks.put(do)
	n.loop.signal()
}
