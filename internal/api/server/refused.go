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
	moved map[uint16]movedStream // by a short hash of the connection
}

// refusedCall has the time of a call's first attempt, and the time by which the next one is expected.
type refusedCall struct{ first, next time.Time }

// returnsWithin is how long an attempt is remembered after its end. clientv3 pauses for up to 100 ms before the next,
// and may try two other members first.
const returnsWithin = 400 * time.Millisecond

// keepAlivePause is how long clientv3 waits before it opens a keep-alive stream again.
const keepAlivePause = 500 * time.Millisecond

// callID is the same for all attempts of a call, which have the same request and deadline. The connection counts only
// without a deadline, because a proxy may use another one for each attempt.
func callID(ctx context.Context, kind callKind, request []byte) uint16 {
	caller := listener.RemoteAddress(ctx)
	if deadline, ok := ctx.Deadline(); ok {
		caller = deadline.Truncate(returnsWithin).String()
	}
	return uint16(xxhash.Sum64(request) + xxhash.Sum64String(caller) + uint64(kind))
}

// age records an attempt, and returns the time since the call's first one.
func (r *refusedCalls) age(ctx context.Context, kind callKind, request []byte) time.Duration {
	id := callID(ctx, kind, request)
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

// With one endpoint, clientv3 repeats a unary call after about 25 ms, and a stream after at most 100 ms.
const (
	leastRetryPause = 20 * time.Millisecond
	mostRetryPause  = 150 * time.Millisecond
	retriesLast     = 500 * time.Millisecond
)

// hasNoOtherMember records an attempt, and reports whether the call has returned at that pace for retriesLast. Here a
// wrong guess fails a call, so equal calls at any other pace do not count, and each failure starts the time again.
func (r *refusedCalls) hasNoOtherMember(ctx context.Context, kind callKind, request []byte) bool {
	id := callID(ctx, kind, request)
	r.mu.Lock()
	defer r.mu.Unlock()
	now, last := time.Now(), r.calls[id]
	pause := now.Sub(last.next.Add(-mostRetryPause))
	if pause > mostRetryPause || kind == unaryCall && pause < leastRetryPause {
		last.first = now
	}
	if now.Sub(last.first) >= retriesLast {
		delete(r.calls, id)
		return true
	}
	r.calls[id] = refusedCall{last.first, now.Add(mostRetryPause)}
	return false
}

// Without any quorum, an admitted watch stream returns each time that it is moved, and creates all its watchers again.
// So its stay grows by stayGrowth, up to maxStay, if it is admitted again within readmittedWithin.
const (
	stayGrowth       = 8
	maxStay          = 30 * time.Second
	readmittedWithin = 2 * time.Second
)

// movedStream is the last admitted watch stream of a connection that was moved again.
type movedStream struct {
	at   time.Time
	stay time.Duration
}

func connectionID(ctx context.Context) uint16 {
	return uint16(xxhash.Sum64String(listener.RemoteAddress(ctx)))
}

// noteMoved records that a stream of resumed watches is moved after this stay.
func (r *refusedCalls) noteMoved(ctx context.Context, stay time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moved[connectionID(ctx)] = movedStream{time.Now(), stay}
}

// streamStay returns how long a stream that is admitted during a fault stays, if it only resumes watches.
func (r *refusedCalls) streamStay(ctx context.Context) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last := r.moved[connectionID(ctx)]; time.Since(last.at) < readmittedWithin {
		return min(stayGrowth*last.stay, maxStay)
	}
	return admittedStay
}
