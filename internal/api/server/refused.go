package server

import (
	"context"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
)

// refusedCalls recognizes a call that returns after a refusal. Nothing else tells a client with one endpoint from one
// that has other members to go to. If two calls are taken for one, the second only waits longer, as it would in etcd.
type refusedCalls struct {
	mu    sync.Mutex
	calls map[callID]*refusedCall
}

// callID is what the attempts of one call have in common.
type callID struct {
	kind       callKind
	request    uint64 // a hash
	deadline   int64  // in units of returnsWithin
	connection string // only without a deadline, because a proxy may use another one for each attempt
}

type refusedCall struct {
	first    time.Time
	attempts int // those that are not forgotten yet
}

// returnsWithin is how long an attempt is remembered after its end. clientv3 pauses for up to 100 ms before the next,
// and may try two other members first.
const returnsWithin = 400 * time.Millisecond

// maxRefusedCalls limits the calls that are remembered. Each attempt of a further call counts as its first.
const maxRefusedCalls = 1 << 16

// begin records an attempt, and returns the time since the call's first one. The caller calls done at its end.
func (r *refusedCalls) begin(ctx context.Context, kind callKind, request []byte) (age time.Duration, done func()) {
	id := callID{kind: kind, request: xxhash.Sum64(request)}
	if deadline, ok := ctx.Deadline(); ok {
		id.deadline = deadline.UnixNano() / int64(returnsWithin)
	} else {
		id.connection = remoteAddress(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	call := r.calls[id]
	if call == nil {
		if len(r.calls) >= maxRefusedCalls {
			return 0, func() {}
		}
		call = &refusedCall{first: time.Now()}
		r.calls[id] = call
	}
	call.attempts++
	forget := func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if call.attempts--; call.attempts == 0 {
			delete(r.calls, id)
		}
	}
	return time.Since(call.first), func() { time.AfterFunc(returnsWithin, forget) }
}
