package node

import (
	"time"

	"holdfast/internal/state/lease"
)

// The leader's tasks (package leadertask) use these methods.

// Leases returns the table of leases, for readers.
func (n *Node) Leases() *lease.Table { return n.Replica.Machine().Leases() }

// ApplyTime returns how long the applier has been busy since the start.
func (n *Node) ApplyTime() time.Duration { return time.Duration(n.applier.busy.Load()) }
