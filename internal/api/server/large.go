package server

import (
	"context"
	"runtime"
	"time"

	"golang.org/x/sync/semaphore"

	"holdfast/internal/lib/throttle"
)

// largeBytes is the size up to which an answer needs no budget. A larger answer to a Range is called a list.
const largeBytes = 256 << 10

// listGate limits the lists that are being built or sent to about listWindow bytes together. With more, the first
// write after a pause waits behind all of them. While writers wait, only half as many lists as there are processors
// pass at a time, and each is followed by a pause of its own length. So half the time is left to writes, however many
// clients list everything. The row put-beside-lists needs both.
type listGate struct {
	writers *throttle.Writers
	window  *semaphore.Weighted // in bytes
	slots   *semaphore.Weighted // while writers wait
}

const (
	listWindow = 12 << 20

	// A list keeps its place for at most this long, so that slow clients do not block others.
	maxWindowHold = 200 * time.Millisecond
	maxSlotHold   = 25 * time.Millisecond
)

func newListGate(writers *throttle.Writers) listGate {
	return listGate{writers, semaphore.NewWeighted(listWindow), semaphore.NewWeighted(int64(max(1, runtime.GOMAXPROCS(0)/2)))}
}

// enter waits until a Range response of about this size may be built. Large ones are limited in their total bytes, and
// while writers wait also in their number. The caller calls leave when the response is sent; further calls have no
// effect. The error is that of ctx.
func (g *listGate) enter(ctx context.Context, size int64) (leave func(), err error) {
	leave = func() {}
	if size <= largeBytes {
		return leave, nil
	}
	if size <= listWindow { // a larger list takes the window of its own stream
		if leave, err = g.hold(ctx, g.window, size, maxWindowHold); err != nil {
			return nil, err
		}
	}
	if !g.writers.Waiting() {
		return leave, nil
	}
	leaveWindow := leave
	leaveSlot, err := g.hold(ctx, g.slots, 1, maxSlotHold)
	if err != nil {
		leaveWindow()
		return nil, err
	}
	return func() { leaveSlot(); leaveWindow() }, nil
}

// hold takes n from a semaphore of g, until leave is called or limit has passed, so that a slow client cannot block
// others. While writers wait, a slot is freed only after a further pause, which leaves time to them.
func (g *listGate) hold(ctx context.Context, from *semaphore.Weighted, n int64, limit time.Duration) (leave func(), err error) {
	if err := from.Acquire(ctx, n); err != nil {
		return nil, err
	}
	release := func() { from.Release(n) }
	began, overdue := time.Now(), time.AfterFunc(limit, release)
	return func() {
		switch {
		case !overdue.Stop(): // already released
		case from == g.slots && g.writers.Waiting():
			time.AfterFunc(throttle.Lists.After(time.Since(began)), release)
		default:
			release()
		}
	}, nil
}
