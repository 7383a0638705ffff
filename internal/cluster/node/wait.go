package node

import (
	"context"
	"sync/atomic"
	"time"
)

// closed reports whether c is closed.
func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// broadcast wakes all goroutines that wait for a change of some state. It needs init.
type broadcast struct{ c atomic.Pointer[chan struct{}] }

func (b *broadcast) init() { b.c.Store(new(make(chan struct{}))) }

// next returns a channel that the next notify closes. To miss no change, call it before reading the state.
func (b *broadcast) next() <-chan struct{} { return *b.c.Load() }

func (b *broadcast) notify() { close(*b.c.Swap(new(make(chan struct{})))) }

// waitUntil returns when met is true. It calls met after each notify of b. A timeout of 0 means none. The errors are
// ErrTimeout, ErrStopped and that of ctx.
func waitUntil(ctx context.Context, n *Node, b *broadcast, timeout time.Duration, met func() bool) error {
	var late <-chan time.Time
	for changed := b.next(); !met(); changed = b.next() {
		if late == nil && timeout > 0 {
			timer := n.Clock.NewTimer(timeout)
			defer timer.Stop()
			late = timer.C()
		}
		select {
		case <-changed:
		case <-late:
			return ErrTimeout
		case <-ctx.Done():
			return ctx.Err()
		case <-n.stop:
			return ErrStopped
		}
	}
	return nil
}

// await waits until c delivers. It returns false if stop is closed first.
func await[T any](stop <-chan struct{}, c <-chan T) bool {
	select {
	case <-stop:
		return false
	case <-c:
		return true
	}
}
