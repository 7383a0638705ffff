package node

import (
	"errors"

	"holdfast/internal/cluster/nodeerror"
)

// The errors of a node. Where a comment says so, nothing was appended. After the other errors the
// outcome of a command is unknown. In both cases the node does not propose it again.
var (
	// ErrTooManyRequests: a queue between the client and the log is full. Nothing was appended.
	ErrTooManyRequests = nodeerror.ErrTooManyRequests
	// ErrRequestTooLarge: the command is larger than --max-request-bytes. Nothing was appended.
	ErrRequestTooLarge = errors.New("request is too large")
	// ErrNoSpace: the disk or the quota has no space for commands that grow the store. Nothing was appended.
	ErrNoSpace = errors.New("database space exceeded")
	// ErrCorrupt: this member's state differs from the cluster's, so it refuses reads and writes.
	ErrCorrupt = nodeerror.ErrCorrupt
	// ErrKeyless: the member has given up its store, and waits for a snapshot. A command may still be applied.
	ErrKeyless = nodeerror.ErrKeyless
	// ErrStopped: the node is stopping or has stopped.
	ErrStopped = nodeerror.ErrStopped
	// ErrNoLeader: no leader is known.
	ErrNoLeader = nodeerror.ErrNoLeader
	// ErrNotLeader: the call needs the leader, and this member does not lead.
	ErrNotLeader = nodeerror.ErrNotLeader
	// ErrRemoved: the cluster has removed this member, and it has stopped.
	ErrRemoved = errors.New("the member has been permanently removed from the cluster")
	// ErrUnhealthy: too few members are connected for the requested change.
	ErrUnhealthy = errors.New("unhealthy cluster")

	// ErrTimeout: no answer within the request timeout; the command may or may not be applied.
	ErrTimeout = errors.New("request timed out")
	// ErrTimeoutLeaderLoss is ErrTimeout after the leader was lost in the meantime.
	ErrTimeoutLeaderLoss = errors.New("request timed out, possibly due to previous leader failure")
	// ErrTimeoutConnLost is ErrTimeout after the connection to the leader was lost in the meantime.
	ErrTimeoutConnLost = errors.New("request timed out, possibly due to connection lost")
	// ErrBadLeaderTransferee: the member that should lead is not a voter of the cluster.
	ErrBadLeaderTransferee = errors.New("bad leader transferee")
	// ErrUnhealthyTransferee: the member that should lead says that it is unhealthy. The reason follows.
	ErrUnhealthyTransferee = errors.New("the member that should lead is unhealthy")
	// ErrTimeoutLeaderTransfer: leadership did not move in time.
	ErrTimeoutLeaderTransfer = errors.New("request timed out, leader transfer took too long")
	// ErrTimeoutAppliedIndex: the member did not reach the index of a linearizable read in time.
	ErrTimeoutAppliedIndex = errors.New("request timed out, waiting for the applied index took too long")
	// ErrOldMachine: a request needs a later machine version than the cluster has. See NeedsVersion.
	ErrOldMachine = errors.New("the machine version of the cluster is too old")
)
