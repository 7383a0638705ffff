package mvcc

import (
	"cmp"
	"context"
	"fmt"
	"sync"
)

// unreservedBytes is the size up to which an answer needs no reservation.
const unreservedBytes = 256 << 10

// An answer in key order can be sent as Rows: it is measured, and read in a second pass while it is sent. It is built
// whole if it has at most boundedAnswerBytes, and if all reservations then stay within boundedTotalBytes and a quarter
// of the budget.
const (
	boundedAnswerBytes = 16 << 20
	boundedTotalBytes  = 32 << 20
)

// Budgets limit the memory and the processors that large reads take. They belong to the member, so reads of a replaced
// store and of the current one count together.
type Budgets struct {
	budget    *budget
	scanSlots scanSlots
	slotQueue chan struct{} // see AcquireScanSlot
	hashing   chan struct{} // holds a token while an EtcdHash runs
}

// NewBudgets returns budgets with answerBytes for all large answers in flight together; 0 means the default.
func NewBudgets(answerBytes int64) *Budgets {
	return &Budgets{newBudget(cmp.Or(answerBytes, DefaultAnswerBudgetBytes)), newScanSlots(), make(chan struct{}, 1), make(chan struct{}, 1)}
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

// reservation is the part of the budget that one answer holds.
type reservation struct {
	budget *budget
	mu     struct {
		sync.Mutex
		held   int64
		reused bool // the buffer of the answer has been recycled
	}
}

// try reserves n more bytes if that is possible without waiting.
func (r *reservation) try(n int64) bool { return r.tryWithin(n, r.budget.total) }

// tryWithin is try for a reader that stays within the first room bytes of the budget.
func (r *reservation) tryWithin(n, room int64) bool {
	b := r.budget
	b.mu.Lock()
	ok := len(b.mu.waiters) == 0 && b.total-b.mu.free+n <= room
	if ok {
		b.mu.free -= n
	}
	b.mu.Unlock()
	if ok {
		r.add(n)
	}
	return ok
}

// force reserves n more bytes even if they are not free.
func (r *reservation) force(n int64) {
	r.budget.mu.Lock()
	r.budget.mu.free -= n
	r.budget.mu.Unlock()
	r.add(n)
}

// wait reserves n bytes, waiting in line for them. The reservation must be empty.
func (r *reservation) wait(ctx context.Context, n int64) error {
	b := r.budget
	if err := b.fits(n); err != nil {
		return err
	}
	if r.try(n) {
		return nil
	}
	w := &waiter{need: n, granted: make(chan struct{})}
	b.mu.Lock()
	b.mu.waiters = append(b.mu.waiters, w)
	b.grantWaiters()
	b.mu.Unlock()
	select {
	case <-w.granted:
		r.add(n)
		return nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-w.granted:
		b.mu.free += n
	default:
		for i, other := range b.mu.waiters {
			if other == w {
				b.mu.waiters = append(b.mu.waiters[:i], b.mu.waiters[i+1:]...)
				break
			}
		}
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

func (r *reservation) add(n int64) {
	r.mu.Lock()
	r.mu.held += n
	r.mu.Unlock()
}

// releasePart returns n of the held bytes to the budget.
func (r *reservation) releasePart(n int64) {
	r.mu.Lock()
	n = min(n, r.mu.held)
	r.mu.held -= n
	r.mu.Unlock()
	r.refund(n)
}

// release returns all held bytes to the budget. It may be called more than once.
func (r *reservation) release() {
	r.mu.Lock()
	n := r.mu.held
	r.mu.held = 0
	r.mu.Unlock()
	r.refund(n)
}

// refund gives n bytes back to the budget and wakes the readers that now fit.
func (r *reservation) refund(n int64) {
	if n == 0 {
		return
	}
	r.budget.mu.Lock()
	r.budget.mu.free += n
	r.budget.grantWaiters()
	r.budget.mu.Unlock()
}

// allocator tracks the memory of one answer while it is built. A large answer reserves memory as it
// grows, as long as none of it has to be waited for. When it would have to wait, it returns
// everything and is measured, which reads no values. It then waits once, for its exact size.
type allocator struct {
	budget  *budget
	buffers *bufferPool  // source of large buffers, nil in a Writer
	held    *reservation // nil until the answer is large
	mode    allocMode
	before  int // in mode forced: bytes of the large responses of the batch so far
}

type allocMode uint8

const (
	eager      allocMode = iota // reserves while no waiting is needed
	measured                    // all bytes have been reserved
	forced                      // for the applier: measures a large answer, and exceeds the budget rather than wait
	noWait                      // like eager, but fails with errBusy rather than wait
	bounded                     // reserves only within boundedAnswerBytes and boundedTotalBytes; a larger answer has Rows
	unreserved                  // reserves nothing; an answer above unreservedBytes has Rows
	streamed                    // the answer has Rows
)

// reserve reserves n bytes for a buffer. It returns false if the answer would have to wait, or has to
// be measured first.
func (a *allocator) reserve(n int) bool {
	if n <= unreservedBytes || a.mode == measured {
		return true
	}
	if a.held == nil {
		a.held = &reservation{budget: a.budget}
	}
	switch a.mode {
	case bounded:
		return n <= boundedAnswerBytes && a.held.tryWithin(int64(n), min(boundedTotalBytes, a.budget.total/4))
	case unreserved, forced:
		return false
	}
	return a.held.try(int64(n))
}

// unreserve undoes a call of reserve.
func (a *allocator) unreserve(n int) {
	if n > unreservedBytes && a.mode != measured {
		a.held.releasePart(int64(n))
	}
}

// await reserves the n bytes of a measured answer, waiting if necessary. The allocator must hold no reservation.
func (a *allocator) await(ctx context.Context, n int) error {
	a.held = &reservation{budget: a.budget}
	switch {
	case n <= unreservedBytes:
	case a.mode == forced:
		// The applier copies the answer into its response, so it needs room for both.
		if err := cmp.Or(a.budget.fits(int64(n)), a.budget.checkOverdraft(int64(a.before+2*n))); err != nil {
			return err
		}
		a.held.force(int64(n))
	default:
		if err := a.held.wait(ctx, int64(n)); err != nil {
			return err
		}
	}
	a.mode = measured
	return nil
}

// shrink returns n unused bytes of the reservation made by await, once the answer is built.
func (a *allocator) shrink(n int) {
	if n > 0 {
		a.held.releasePart(int64(n))
	}
}

func (a *allocator) release() {
	if a.held != nil {
		a.held.release()
	}
}

// grow returns b with capacity for n more bytes, or false if the reservation would have to wait.
// expected is an estimate of the final length of b, 0 if there is none.
func (a *allocator) grow(b []byte, n, expected int) ([]byte, bool) {
	if len(b)+n <= cap(b) {
		return b, true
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
	_, size, _ = sizeClass(size)
	if !a.reserve(size) {
		return b, false
	}
	grown := append(a.buffer(size), b...)
	a.drop(b)
	return grown, true
}

// drop returns a buffer to the pool and its reservation to the budget.
func (a *allocator) drop(b []byte) {
	a.unreserve(cap(b))
	if a.buffers != nil {
		a.buffers.put(b)
	}
}

// buffer returns an empty buffer with capacity n. The caller has reserved the bytes.
func (a *allocator) buffer(n int) []byte {
	if a.buffers == nil {
		return make([]byte, 0, n)
	}
	return a.buffers.get(n)
}
