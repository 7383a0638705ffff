package mvcc

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

// unreservedBytes is the size up to which an answer needs no reservation.
const unreservedBytes = 256 << 10

// An answer in key order can be sent as Rows: it is measured, and read in a second pass while it is sent. Building it
// whole takes less CPU, so that is done while all reservations stay within listBytes and a quarter of the budget.
const listBytes = 32 << 20

// Budgets limit the memory and the processors that large reads take. They belong to the member, so reads of a replaced
// store and of the current one count together.
type Budgets struct {
	budget    *budget
	scanSlots *scanSlots
	hashing   chan struct{} // holds a token while an EtcdHash runs
}

// NewBudgets returns budgets with answerBytes for all large answers in flight together; 0 means the default.
func NewBudgets(answerBytes int64) *Budgets {
	return &Budgets{newBudget(cmp.Or(answerBytes, DefaultAnswerBudgetBytes)), newScanSlots(max(1, runtime.GOMAXPROCS(0)/2)), make(chan struct{}, 1)}
}

// budget limits the memory of all large answers together. A reader that waits holds no part of the budget, so readers
// cannot deadlock. Waiting readers are served in order of arrival, so that small answers cannot starve a large one. The
// applier, the goroutine that applies committed entries, never waits.
type budget struct {
	total int64
	mu    struct {
		sync.Mutex
		free    int64 // may be negative, because the applier never waits
		waiters []*waiter
	}
}

type waiter struct {
	need    int64
	granted chan struct{} // closed under mu once need has been subtracted from free
}

func newBudget(total int64) *budget {
	b := &budget{total: total}
	b.mu.free = total
	return b
}

// fits returns ErrAnswerTooLarge if an answer of n bytes exceeds the whole budget.
func (b *budget) fits(n int64) error {
	if n <= b.total {
		return nil
	}
	return fmt.Errorf("%w: the answer has %d bytes and answer-budget-bytes allows %d for all answers together; read it with RangeStream and no sort target, in pages with a limit, or raise answer-budget-bytes",
		ErrAnswerTooLarge, n, b.total)
}

// Reserve waits until n bytes of the budget for answers are free, and holds them until release is called. It is for
// large responses that are built outside this package. The errors are ErrAnswerTooLarge and the error of ctx.
func (s *Budgets) Reserve(ctx context.Context, n int64) (release func(), err error) {
	r := &reservation{budget: s.budget}
	if err := r.wait(ctx, n); err != nil {
		return nil, err
	}
	return r.release, nil
}

// Charge counts n bytes of a response that exists already against the budget, even if they are not
// free, until release is called.
func (s *Budgets) Charge(n int64) (release func()) {
	r := &reservation{budget: s.budget}
	r.force(min(n, s.budget.total))
	return r.release
}

// AnswerBudget returns the size of the budget for answers, and whether a reader waits for it.
func (s *Budgets) AnswerBudget() (total int64, wanted bool) {
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	return s.budget.total, len(s.budget.mu.waiters) > 0
}

// checkOverdraft returns ErrAnswerTooLarge if n more bytes would exceed twice the budget. That is the
// limit for the applier, which cannot wait.
func (b *budget) checkOverdraft(n int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n <= b.total+b.mu.free {
		return nil
	}
	return fmt.Errorf("%w: answers that clients have not read yet take all that answer-budget-bytes allows", ErrAnswerTooLarge)
}

// reservation is the part of the budget that one answer holds. Any goroutine may call release. The other methods are
// for the goroutine that builds the answer.
type reservation struct {
	budget *budget
	held   atomic.Int64
}

// try reserves n more bytes if nobody waits, and all reservations then stay within room bytes.
func (r *reservation) try(n, room int64) bool {
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	ok := len(b.mu.waiters) == 0 && b.total-b.mu.free+n <= room
	if ok {
		b.mu.free -= n
		r.held.Add(n)
	}
	return ok
}

// force reserves n more bytes even if they are not free.
func (r *reservation) force(n int64) {
	r.budget.adjust(-n)
	r.held.Add(n)
}

// wait reserves n bytes, waiting in line for them. The reservation must be empty.
func (r *reservation) wait(ctx context.Context, n int64) error {
	b := r.budget
	if err := b.fits(n); err != nil {
		return err
	}
	w := &waiter{need: n, granted: make(chan struct{})}
	b.mu.Lock()
	b.mu.waiters = append(b.mu.waiters, w)
	b.grantWaiters()
	b.mu.Unlock()
	select {
	case <-w.granted:
		r.held.Add(n)
		return nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.mu.waiters, w); i >= 0 {
		b.mu.waiters = slices.Delete(b.mu.waiters, i, i+1)
	} else {
		b.mu.free += n // they were granted meanwhile
	}
	b.grantWaiters()
	return ctx.Err()
}

// grantWaiters grants requests from the front of the line while they fit into the free bytes. The caller holds mu.
func (b *budget) grantWaiters() {
	for len(b.mu.waiters) > 0 && b.mu.waiters[0].need <= b.mu.free {
		w := b.mu.waiters[0]
		b.mu.waiters[0] = nil
		b.mu.waiters = b.mu.waiters[1:]
		b.mu.free -= w.need
		close(w.granted)
	}
}

// keep returns to the budget what r holds beyond n bytes.
func (r *reservation) keep(n int64) {
	if more := r.held.Load() - n; more > 0 {
		r.held.Add(-more)
		r.budget.adjust(more)
	}
}

// release returns all held bytes to the budget. It may be called more than once.
func (r *reservation) release() { r.budget.adjust(r.held.Swap(0)) }

// adjust adds n to the free bytes, and wakes the readers that now fit.
func (b *budget) adjust(n int64) {
	if n == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.free += n
	b.grantWaiters()
}

// allocator holds the memory of one answer. A buffer above unreservedBytes is reserved when it is made, if there is
// room for it without waiting.
type allocator struct {
	reservation
	room     int64       // see readOptions
	measured bool        // all buffers have been reserved in advance
	buffers  *bufferPool // source of large buffers
	recycled atomic.Bool // the body has gone back to buffers
}

// replace reserves a buffer of n bytes that takes the place of one of old bytes, and reports whether the memory budget
// had room. Small buffers need no reservation, and a measured answer has its own already.
func (a *allocator) replace(old, n int) bool {
	if n <= unreservedBytes || a.measured {
		return true
	}
	ok := a.try(int64(n), a.room)
	if ok && old > unreservedBytes {
		a.keep(a.held.Load() - int64(old))
	}
	return ok
}

// grow returns b with capacity for n more bytes, or ErrLarge if the memory budget of all answers has no room for that.
// expected is an estimate of the final length of b; without one (0), the buffer doubles. The old buffer goes back to
// the pool.
func (a *allocator) grow(b []byte, n, expected int) ([]byte, error) {
	if len(b)+n <= cap(b) {
		return b, nil
	}
	size := expected
	if cap(b) > 0 {
		// The estimate is far too high if the first rows are the largest, so one step grows the
		// buffer at most by a factor of 16.
		size = min(size, 16*cap(b))
	}
	if size < len(b)+n {
		if size = max(len(b)+n, 2*cap(b), 512); len(b)+n <= unreservedBytes {
			size = min(size, unreservedBytes)
		}
	}
	if _, size, _ = sizeClass(size); !a.replace(cap(b), size) {
		return b, ErrLarge
	}
	defer a.buffers.put(b)
	return append(a.buffers.get(size), b...), nil
}
