package server

import (
	"context"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"holdfast/internal/lib/listener"
)

// refusedCalls recognizes a call that returns after a refusal. Nothing else tells a client with one endpoint from one
// that has other members to go to. Successive calls can be taken for one. That costs a unary call a second at most, and
// a stream admittedStay.
type refusedCalls struct {
	mu    sync.Mutex
	calls map[uint16]refusedCall // by a short hash, which limits their number
}

// refusedCall has the time of a call's first attempt, and the time by which the next one is expected.
type refusedCall struct{ first, next time.Time }

// returnsWithin is how long an attempt is remembered after its end. clientv3 pauses for up to 100 ms before the next,
// and may try two other members first.
const returnsWithin = 400 * time.Millisecond

// keepAlivePause is how long clientv3 waits before it opens a keep-alive stream again.
const keepAlivePause = 500 * time.Millisecond

// age records an attempt, and returns the time since the call's first one. All attempts have the same request and
// deadline. The connection counts only without a deadline, because a proxy may use another one for each attempt.
func (r *refusedCalls) age(ctx context.Context, kind callKind, request []byte) time.Duration {
	caller := listener.RemoteAddress(ctx)
	if deadline, ok := ctx.Deadline(); ok {
		caller = deadline.Truncate(returnsWithin).String()
	}
	id := uint16(xxhash.Sum64(request) + xxhash.Sum64String(caller) + uint64(kind))
	r.mu.Lock()
	defer r.mu.Unlock()
	now, first := time.Now(), r.calls[id].first
	if now.After(r.calls[id].next) {
		first = now
	}
	pause := backoff(now.Sub(first))
	if kind == keepAliveStream {
		pause = keepAlivePause
	}
	r.calls[id] = refusedCall{first, now.Add(pause + returnsWithin)}
	return now.Sub(first)
}

// backoff returns how long a call of this age waits. The 100 attempts of clientv3 then last a minute instead of 2.5 s.
func backoff(age time.Duration) time.Duration { return min(age/10, time.Second) }
