package server

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/lib/wakeup"
)

// A member with a full disk applies no entries, perhaps for hours. etcd would exit, and so end all its calls. Here the
// streamMonitor ends those that wait for a change of the store and have no timeout.

// fullDiskWait is how long a call waits for room, instead of failing at once as if the whole cluster had none. It is
// etcd's default timeout of a request.
const fullDiskWait = 7 * time.Second

// fullDiskSilence is how long a watch waits. That is longer, because many libraries never open a watch again, and a
// paused watch blocks no other client.
const fullDiskSilence = time.Minute

// fullDiskQueueWait is how long a Lock or Campaign waits: only until the monitor's next check, because its key blocks
// the clients of healthy members. The member has already used up the allowance that bridges a short lack of space.
const fullDiskQueueWait time.Duration = 0

// errDiskStaysFull ends a call that may have written a key. So it must not be the refusal that invites a retry
// (invariant 8).
var errDiskStaysFull = status.Error(codes.Unavailable,
	"etcdserver: the disk of this member is full, so the call cannot wait here; use another member")

// A waiter is a call of Lock, Campaign or Observe.
type waiter struct {
	start    time.Time
	patience time.Duration // how long it waits for room
	cancel   context.CancelCauseFunc
}

// whileDiskHasRoom runs the handler of a waiter, with a context that ends if the disk stays full for patience.
// The handler then gives up its place in the queue, as if its client had left.
func (o *streamMonitor) whileDiskHasRoom(
	ctx context.Context, patience time.Duration, handler func(context.Context) error,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	w := &waiter{time.Now(), patience, cancel}
	o.mu.Lock()
	o.mu.waiters[w] = struct{}{}
	o.start()
	o.mu.Unlock()

	err := handler(ctx)

	o.mu.Lock()
	delete(o.mu.waiters, w)
	o.mu.Unlock()
	wakeup.Signal(o.fewer)
	if err != nil && errors.Is(context.Cause(ctx), errDiskStaysFull) {
		return errDiskStaysFull
	}
	return err
}

// endForFullDisk ends the calls that have waited too long since the disk last had room.
func (o *streamMonitor) endForFullDisk(hadRoom time.Time) {
	waited := func(start time.Time) time.Duration { return min(time.Since(start), time.Since(hadRoom)) }
	o.end(errStreamMoves, func(a *eventStream) bool {
		return a.m.callKind() == watchStream && waited(a.start) >= fullDiskSilence
	})
	o.mu.Lock()
	defer o.mu.Unlock()
	for w := range o.mu.waiters {
		if waited(w.start) >= w.patience {
			w.cancel(errDiskStaysFull)
		}
	}
}

// forgetWaiters is for a member that stops or is corrupt. Package locks ends the waiters then, which can take a while.
func (o *streamMonitor) forgetWaiters() {
	o.mu.Lock()
	defer o.mu.Unlock()
	clear(o.mu.waiters)
}
