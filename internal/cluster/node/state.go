package node

import (
	"context"

	"holdfast/internal/state/auth"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
)

// The replicated state besides the keys, for readers. A snapshot replaces it, so callers must not keep the results.

// Leases returns the table of leases, for readers.
func (n *Node) Leases() *lease.Table { return n.Replica.Machine().Leases() }

// Auth returns the users, roles and tokens, for readers.
func (n *Node) Auth() *auth.Store { return n.Replica.Machine().Auth() }

// ChangelogEnabled reports whether all members write a changelog record for each change.
func (n *Node) ChangelogEnabled() bool { return n.Replica.Machine().ChangelogEnabled() }

// Following returns the machine's record of its source and fences, which decides whether it accepts the writes of
// clients. It takes no lock. The caller must not change the result.
func (n *Node) Following() *machine.Following { return n.Replica.Machine().Following() }

// AwaitState returns when met is true. It calls met at once, and after each change of Alarms or Following. The error is
// that of ctx, or ErrStopped.
func (n *Node) AwaitState(ctx context.Context, met func() bool) error {
	return waitUntil(ctx, n, &n.stateChanged, 0, met)
}
