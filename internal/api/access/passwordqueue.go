package access

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"holdfast/internal/cluster/node"
	"holdfast/internal/lib/listener"
)

// Limits of the password queue.
const (
	maxPasswordsWaiting = 256
	maxRemembered       = 4096             // addresses, and users of addresses, whose recent use is known
	useHalfLife         = 30 * time.Second // after which recent use counts half
	failureTurns        = 16               // what an attempt costs its address if it fails, is dropped or is given up
)

// account is a user name at a client address. The name is hashed, since it may be long.
type account struct {
	address netip.Addr
	user    uint64
}

func accountOf(ctx context.Context, user string) account {
	return account{listener.CallerAddress(ctx), xxhash.Sum64String(user)}
}

// passwordQueue shares the processors for passwords between addresses, and the share of an address between its users.
// The next turn goes to the address that has had the fewest turns recently, and there to the user with the fewest
// recent attempts that have not succeeded. A failure counts as many turns. Otherwise each login of an address would
// wait for a round of all failing addresses. A full queue drops a request of the address that has the most in it, and
// there of the user with the most such attempts. So clients that repeat a wrong password delay only the same user at
// the same address.
//
// The order does not depend on whether a user exists.
type passwordQueue struct {
	mu       sync.Mutex
	free     int // processors; 0 while anybody waits
	waiting  []*passwordWaiter
	queued   map[netip.Addr]int // how many of waiting each address has
	turns    recentUse[netip.Addr]
	attempts recentUse[account]
}

type passwordWaiter struct {
	account
	turn chan error // gets nil for a turn, or an error
}

// enter waits for a turn to run bcrypt, which few may do at a time. Clients with many recent attempts or failures wait
// longest. After a nil error, the caller must call leave. The error is node.ErrTooManyRequests or that of ctx.
func (q *passwordQueue) enter(ctx context.Context, a account) error {
	w := &passwordWaiter{a, make(chan error, 1)}
	q.mu.Lock()
	q.attempts.add(a, 1)
	q.waiting = append(q.waiting, w)
	q.queued[a.address]++
	if q.free > 0 {
		q.free--
		q.next()
	} else if len(q.waiting) > maxPasswordsWaiting {
		q.drop()
	}
	q.mu.Unlock()
	select {
	case err := <-w.turn:
		return err
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.remove(w) {
		q.turns.add(a.address, failureTurns) // giving up counts as a failure
	} else if <-w.turn == nil { // the turn came just now: pass it on
		q.next()
	}
	return ctx.Err()
}

// leave ends a turn at bcrypt and passes it on. A success is taken off the user's recent attempts. A failure counts as
// failureTurns turns of the address, which then waits longer.
func (q *passwordQueue) leave(a account, succeeded bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if succeeded {
		q.attempts.add(a, -1)
	} else {
		q.turns.add(a.address, failureTurns)
	}
	q.next()
}

// next gives a free turn at bcrypt to the waiting address with the fewest recent turns, and there to the user with the
// fewest unsuccessful attempts. The caller holds mu.
func (q *passwordQueue) next() {
	if len(q.waiting) == 0 {
		q.free++
		return
	}
	w := slices.MinFunc(q.waiting, func(a, b *passwordWaiter) int {
		return cmp.Or(cmp.Compare(q.turns.of[a.address], q.turns.of[b.address]), cmp.Compare(q.attempts.of[a.account], q.attempts.of[b.account]))
	})
	q.remove(w)
	q.turns.add(w.address, 1)
	w.turn <- nil
}

// drop makes room in a full queue. It refuses the newest request of the address with the most waiting requests, and
// there of the user with the most unsuccessful attempts. The caller holds mu.
func (q *passwordQueue) drop() {
	worst := slices.MaxFunc(q.waiting, func(a, b *passwordWaiter) int {
		return cmp.Or(cmp.Compare(q.queued[a.address], q.queued[b.address]), cmp.Compare(q.attempts.of[a.account], q.attempts.of[b.account]))
	})
	for _, w := range slices.Backward(q.waiting) {
		if w.account == worst.account {
			q.remove(w)
			q.turns.add(w.address, failureTurns)
			w.turn <- node.ErrTooManyRequests
			return
		}
	}
}

// remove takes w out of the queue, and reports whether it was there. The caller holds mu.
func (q *passwordQueue) remove(w *passwordWaiter) bool {
	i := slices.Index(q.waiting, w)
	if i < 0 {
		return false
	}
	q.waiting = slices.Delete(q.waiting, i, i+1)
	if q.queued[w.address]--; q.queued[w.address] == 0 {
		delete(q.queued, w.address)
	}
	return true
}

// recentUse has counts that are halved every useHalfLife, and whenever there are too many.
type recentUse[K comparable] struct {
	of     map[K]int
	halved time.Time
}

// add adds n to the count of key. First it halves all counts once for each useHalfLife that has passed, and further
// while there are too many keys. Counts of 0 are forgotten.
func (r *recentUse[K]) add(key K, n int) {
	if r.of == nil {
		r.of, r.halved = map[K]int{}, time.Now()
	}
	halvings := time.Since(r.halved) / useHalfLife
	r.halved = r.halved.Add(halvings * useHalfLife)
	for ; halvings > 0 || len(r.of) >= maxRemembered; halvings = 0 {
		for k := range r.of {
			r.of[k] >>= max(halvings, 1)
		}
		maps.DeleteFunc(r.of, func(_ K, count int) bool { return count == 0 })
	}
	if r.of[key] += n; r.of[key] <= 0 {
		delete(r.of, key)
	}
}
