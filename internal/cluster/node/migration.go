package node

import (
	"context"

	"holdfast/internal/state/machine"
)

// In a migration this cluster copies the changes of another one, the source, until the cut-over to this one.

// Following returns the migration state at the applied index. It takes no lock. The caller must not change the result.
func (n *Node) Following() *machine.Following { return n.Replica.Machine().Following() }

// AwaitFollowing returns the migration state as soon as it meets a condition. The error is that of ctx, or ErrStopped.
func (n *Node) AwaitFollowing(ctx context.Context, met func(*machine.Following) bool) (f *machine.Following, err error) {
	err = waitUntil(ctx, n, &n.stateChanged, 0, func() bool {
		f = n.Following()
		return met(f)
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}
