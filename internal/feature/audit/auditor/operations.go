package auditor

import (
	"context"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/state/changelog"
	"holdfast/internal/state/command"
)

// An operation is a permitted call of an administrator that changes no data, such as a snapshot. Some are needed most
// when there is no quorum, so the call never waits for its line.

// flushTimeout is how long a stopping member tries to record its last operations.
const flushTimeout = time.Second

// Operation queues an operation for the changelog. It does not block.
func (a *Auditor) Operation(n changelog.Notice) {
	// The queue is lost if the member ends before it has a quorum again, so its own log gets the operation too.
	a.log.Info("an administrator has called an audited method", zap.String("method", n.Method),
		zap.String("request", n.Request), zap.String("user", n.Caller.User), zap.String("from", n.Caller.Address))
	n.Wall = a.clock.Wall().UnixNano()
	a.operations.add(n)
}

// proposeOperations proposes the operations that wait. It keeps them after any failure, because a line that is there
// twice, with the same time, is better than none.
func (a *Auditor) proposeOperations(ctx context.Context) error {
	list, any := a.operations.take()
	if !any || !a.ChangelogEnabled() {
		return nil
	}
	// A member that has just lost its quorum still knows a leader. Unlike a proposal, a read can fail without a trace.
	if a.node.Status().Leader == 0 || a.node.ReadIndex(ctx) != nil {
		a.operations.requeue(list)
		return nil
	}
	err := a.propose(ctx, command.KindNotices, changelog.AppendNotices(nil, &list))
	if err != nil {
		a.operations.requeue(list)
	}
	return err
}

// flushOperations proposes the last operations of a member that stops, as it often does right after a move-leader.
func (a *Auditor) flushOperations(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	err := a.proposeOperations(ctx)
	if list, any := a.operations.take(); any {
		a.log.Warn("stopping without a quorum: the last audited calls may be only in this log",
			zap.Int("calls", len(list.List)), zap.Error(err))
	}
}
