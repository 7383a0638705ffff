package node

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
)

// readRetry is how long an attempt to get a read index may take before another one is made. Each
// attempt has its own context, so its answer never serves a read that began after it (see etcd#20418).
const readRetry = 500 * time.Millisecond

// readBatch stands for all reads that share one read index.
type readBatch struct {
	done    chan struct{} // closed when index is applied, or err is set
	err     error
	indexed atomic.Bool // the index is known, but may not be applied yet

	// Guarded by the lock of the queue.
	context   uint64 // of the first attempt to get the index
	index     ident.Index
	confirmed chan struct{} // closed when index is known; nil unless confirmLeader waits for that
}

// readQueue batches linearizable reads. One read index serves all reads that began before it was asked for.
type readQueue struct {
	mu struct {
		sync.Mutex
		closed   error
		next     *readBatch    // the batch for the next attempt; nil if no read waits for one
		asked    []*readBatch  // batches that wait for their index, or until it is applied
		attempts int           // attempts that have no answer
		context  uint64        // context of the last attempt
		asking   time.Duration // when the last attempt was made
	}
}

// Reads that begin between two attempts share the later one. On a short link, promptAttempts under way are enough. On a
// long link the reads would wait for a large part of a round trip, so further attempts follow at attemptInterval.
const (
	promptAttempts  = 2
	attemptInterval = 10 * time.Millisecond
	maxAttempts     = 32 // without an answer
)

// init starts with a context that no earlier run of the member has used. An answer to an attempt of an earlier run may
// still arrive, and its index would be too old for the reads of this run (see etcd#20418).
func (q *readQueue) init(boot uint64) { q.mu.context = boot }

// join returns the batch that the next attempt serves. first reports that the batch is new, so the
// caller must wake the loop.
func (q *readQueue) join() (batch *readBatch, first bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mu.closed != nil {
		return nil, false, q.mu.closed
	}
	if q.mu.next == nil {
		q.mu.next = &readBatch{done: make(chan struct{})}
		first = true
	}
	return q.mu.next, first, nil
}

// request asks raft for one read index for all reads that wait, by calling readIndex with a new request id (context).
// If that attempt is not due yet, it returns when to call again. Otherwise it returns 0.
func (q *readQueue) request(now time.Duration, readIndex func(uint64)) (again time.Duration) {
	q.mu.Lock()
	batch := q.mu.next
	if batch == nil || q.mu.attempts >= maxAttempts {
		q.mu.Unlock()
		return 0
	}
	if due := q.mu.asking + attemptInterval; q.mu.attempts >= promptAttempts && now < due {
		q.mu.Unlock()
		return due
	}
	context := q.beginAttempt(now)
	batch.context, q.mu.next, q.mu.asked = context, nil, append(q.mu.asked, batch)
	q.mu.Unlock()
	readIndex(context)
	return 0
}

// beginAttempt counts a new attempt and returns its context. The caller holds the lock.
func (q *readQueue) beginAttempt(now time.Duration) (context uint64) {
	q.mu.attempts++
	q.mu.context++
	q.mu.asking = now
	return q.mu.context
}

// retry asks raft again for a read index, for all reads that wait for one, if
// the last request is unanswered and at least after old. It returns the number
// of requests that are given up.
func (q *readQueue) retry(now, after time.Duration, readIndex func(uint64)) (lost int) {
	q.mu.Lock()
	if q.mu.attempts == 0 || now-q.mu.asking < after {
		q.mu.Unlock()
		return 0
	}
	lost, q.mu.attempts = q.mu.attempts, 0
	context := q.beginAttempt(now)
	q.mu.Unlock()
	readIndex(context)
	return lost
}

// setIndex records the response to an attempt. It also serves the reads of earlier attempts, whose answers may be lost:
// they began before this one was made. An attempt that was repeated still counts, because over a slow link every
// answer comes after readRetry.
func (q *readQueue) setIndex(r replica.Read) {
	q.mu.Lock()
	defer q.mu.Unlock()
	waiting := 0
	for _, b := range q.mu.asked {
		switch {
		case b.indexed.Load():
		case r.Context-b.context <= q.mu.context-b.context: // from b's first attempt to the last; contexts may wrap around
			b.index = r.Index
			b.indexed.Store(true)
			if b.confirmed != nil {
				close(b.confirmed)
			}
		default:
			waiting++
		}
	}
	q.mu.attempts = min(q.mu.attempts, waiting)
}

// release wakes the reads whose index is applied.
func (q *readQueue) release(applied ident.Index) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.asked = slices.DeleteFunc(q.mu.asked, func(b *readBatch) bool {
		done := b.indexed.Load() && b.index <= applied
		if done {
			close(b.done)
		}
		return done
	})
}

// close answers all reads with err, and all later ones too.
func (q *readQueue) close(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, b := range append(q.mu.asked, q.mu.next) {
		if b != nil {
			b.err = err
			close(b.done)
		}
	}
	q.mu.closed, q.mu.next, q.mu.asked, q.mu.attempts = cmp.Or(q.mu.closed, err), nil, nil, 0
}

// ReadIndex returns when the published state holds every write that was acknowledged before the
// call, anywhere in the cluster. A read of that state is linearizable (Raft thesis, section 6.4).
//
// A sole voter that leads does not have to wait, not even for entries that are being applied. It sends every
// acknowledgement itself, after publishing (node.N2), so its published state always satisfies the condition.
func (n *Node) ReadIndex(ctx context.Context) error {
	if n.Current() {
		return nil
	}
	batch, first, err := n.reads.join()
	if err != nil {
		return err
	}
	if first {
		n.loop.signal()
	}
	timeout := n.Clock.NewTimer(n.requestTimeout())
	defer timeout.Stop()
	for {
		select {
		case <-batch.done:
			return batch.err
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout.C():
		}
		if !batch.indexed.Load() {
			n.metrics.readsFailed.Inc()
			return ErrTimeout
		}
		extra := n.applier.extraTime()
		if extra <= 0 {
			return ErrTimeoutAppliedIndex
		}
		timeout.Reset(extra)
	}
}

// confirmLeader is the first half of ReadIndex. It returns an index that covers every write acknowledged before the
// call, and does not wait until that index is applied.
func (n *Node) confirmLeader(ctx context.Context) (ident.Index, error) {
	if n.Current() {
		return n.applied.Load().Position.Index, nil
	}
	batch, _, err := n.reads.join()
	if err != nil {
		return 0, err
	}
	n.loop.signal()
	n.reads.mu.Lock()
	if batch.confirmed == nil {
		batch.confirmed = make(chan struct{})
	}
	n.reads.mu.Unlock()
	if batch.indexed.Load() { // setIndex may have come before the channel
		return batch.index, nil
	}
	select {
	case <-batch.confirmed:
		return batch.index, nil
	case <-batch.done:
		return batch.index, batch.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// Current reports whether the published state satisfies a linearizable read at any moment. That is so if this member
// alone acknowledges writes, and has applied everything that it acknowledged in earlier runs.
func (n *Node) Current() bool {
	s := n.status.Load()
	if !s.SoleVoter {
		return false
	}
	l := n.leading.Load()
	return l != nil && l.ready
}
