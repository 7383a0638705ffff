package grpcserver

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// lifetime tells whether a client still waits for a call. It uses no channel and no timer until a goroutine needs them.
type lifetime struct {
	state    atomic.Uint32
	deadline time.Time // zero without one; set before a handler sees the call

	mu    sync.Mutex
	done  chan struct{} // made by the first call of Done
	after []*func()     // functions to call at the end
	timer *time.Timer   // ends the lifetime at its deadline; runs only if a goroutine waits
}

// The states of a lifetime.
const (
	alive uint32 = iota
	cancelled
	deadlineExceeded
)

// end ends the lifetime, unless it has ended before.
func (l *lifetime) end(state uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.state.CompareAndSwap(alive, state) {
		return
	}
	if l.done != nil {
		close(l.done)
	}
	for _, f := range l.after {
		go (*f)()
	}
	l.after = nil
	if l.timer != nil && state != deadlineExceeded { // after the deadline, the timer must still wake waiting goroutines
		l.timer.Stop()
	}
}

// ended reports whether the lifetime has ended or its deadline has passed.
func (l *lifetime) ended() bool {
	if l.state.Load() != alive {
		return true
	}
	if l.deadline.IsZero() || time.Now().Before(l.deadline) {
		return false
	}
	l.end(deadlineExceeded)
	return true
}

// callContext is a Call as a context. It has the values that gRPC's packages look for in the
// context of a handler, without an allocation for each.
type callContext Call

// The keys under which gRPC's packages keep values in a context. They are not exported, but a
// context sees them when it is asked for a value.
var (
	peerKey      = contextKeyOf(func(ctx context.Context) { peer.FromContext(ctx) })
	metadataKey  = contextKeyOf(func(ctx context.Context) { metadata.FromIncomingContext(ctx) })
	transportKey = contextKeyOf(func(ctx context.Context) { grpc.ServerTransportStreamFromContext(ctx) })
)

// contextKeyOf returns the key that ask looks up.
func contextKeyOf(ask func(context.Context)) any {
	l := &keyRecorder{Context: context.Background()}
	ask(l)
	return l.key
}

type keyRecorder struct {
	context.Context
	key any
}

// Value records the key.
func (l *keyRecorder) Value(key any) any { l.key = key; return nil }

// Deadline returns the deadline set by the client.
func (c *callContext) Deadline() (time.Time, bool) {
	return c.lifetime.deadline, !c.lifetime.deadline.IsZero()
}

// Done returns a channel that is closed when the call ends, is cancelled or reaches its deadline.
func (c *callContext) Done() <-chan struct{} {
	l := &c.lifetime
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.done == nil {
		l.done = make(chan struct{})
		if l.state.Load() != alive {
			close(l.done)
		}
	}
	(*Call)(c).watchDeadline()
	return l.done
}

// Err returns why Done is closed, and nil if it is not.
func (c *callContext) Err() error {
	if !c.lifetime.ended() {
		return nil
	}
	if c.lifetime.state.Load() == deadlineExceeded {
		return context.DeadlineExceeded
	}
	return context.Canceled
}

// Value returns the values that gRPC's packages keep in the context of a call, and those of the connection.
func (c *callContext) Value(key any) any {
	switch key {
	case metadataKey:
		return c.headers.metadata
	case peerKey:
		return &c.conn.peer
	case callKey{}:
		return (*Call)(c)
	case transportKey:
		return (*transportStream)(c)
	}
	return c.conn.base.Value(key)
}

// AfterFunc calls f on a new goroutine when Done is closed, unless stop is called before. Package
// context uses it for derived contexts, which then need no goroutine.
func (c *callContext) AfterFunc(f func()) (stop func() bool) {
	l := &c.lifetime
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state.Load() != alive {
		go f()
		return func() bool { return false }
	}
	entry := &f
	l.after = append(l.after, entry)
	(*Call)(c).watchDeadline()
	return func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		i := slices.Index(l.after, entry)
		if i < 0 {
			return false
		}
		l.after = slices.Delete(l.after, i, i+1)
		return true
	}
}

// watchDeadline starts the timer for the deadline if the call has one. The caller holds lifetime.mu.
func (c *Call) watchDeadline() {
	if c.lifetime.deadline.IsZero() || c.lifetime.timer != nil || c.lifetime.state.Load() != alive {
		return
	}
	c.lifetime.timer = time.AfterFunc(time.Until(c.lifetime.deadline), func() {
		c.lifetime.end(deadlineExceeded)
		c.conn.wakeCall(c)
	})
}
