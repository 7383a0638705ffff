// Package nodeerror has the errors that a node shares with the packages that work for it. Those must not import node.
// All other packages use the names in package node, which also says what each error means for a command.
package nodeerror

import "errors"

// The errors that reach the callers of a node.
var (
	ErrTooManyRequests = errors.New("too many requests")
	ErrCorrupt         = errors.New("corrupt cluster")
	ErrKeyless         = errors.New("this member is replacing its outdated keys")
	ErrStopped         = errors.New("server stopped")
	ErrNoLeader        = errors.New("no leader")
	ErrNotLeader       = errors.New("not leader")
)

// ErrStopping means that the node stops, so a step of its own work was given up. It is not a failure of the node.
var ErrStopping = errors.New("the member is stopping")
