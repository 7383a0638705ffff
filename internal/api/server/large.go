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
	first   *semaphore.Weighted // held by the list that is next
	window  *semaphore.Weighted
}

const (
	listWindow = 12 << 20

	// A list counts for at most this long, so that slow clients do not block others.
	maxListHold           = 200 * time.Millisecond
	maxListHoldForWriters = 25 * time.Millisecond
)

// listThrottle sets the pause after a list while writers wait.
var listThrottle = throttle.Share{PauseFactor: 1, MaxPause: 20 * time.Millisecond}

func newListGate(writers *throttle.Writers) listGate {
	return listGate{writers, semaphore.NewWeighted(1), semaphore.NewWeighted(listWindow)}
}

// enter waits until an answer of about this size may be built. The caller calls leave when it is sent; further calls
// have no effect. The error is that of ctx.
func (g *listGate) enter(ctx context.Context, size int64) (leave func(), err error) {
	if size <= largeBytes || size > listWindow && !g.writers.Waiting() { // such a list takes the window of its own stream
		return func() {}, nil
	}
	// The share is decided at the front of the queue, since writers may have come meanwhile.
	if err := g.first.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer g.first.Release(1)
	share, hold, pauses := size, maxListHold, g.writers.Waiting()
	if slot := int64(listWindow / max(1, runtime.GOMAXPROCS(0)/2)); size > listWindow || pauses && size < slot {
		share = slot
	}
	if pauses {
		hold = maxListHoldForWriters
	}
	if err := g.window.Acquire(ctx, share); err != nil {
		return nil, err
	}
	release := func() { g.window.Release(share) }
	began, limit := time.Now(), time.AfterFunc(hold, release)
	return func() {
		switch {
		case !limit.Stop():
		case pauses && g.writers.Waiting():
			time.AfterFunc(listThrottle.After(time.Since(began)), release)
		default:
			release()
		}
	}, nil
}
