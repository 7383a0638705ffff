package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/bench/kubeobject"
	"holdfast/bench/stats"
	"holdfast/internal/testkit/launch"
)

// apiservers is the number of apiservers that write and watch.
const apiservers = 3

const (
	// mostWaiting is the maximal number of pending writes of a kind, with 200 for each apiserver.
	// Further writes wait in the generator, and this time counts.
	mostWaiting = 200 * apiservers
	// retryAfter is the pause before another attempt of a write that was refused temporarily, or
	// whose object is being written.
	retryAfter = 20 * time.Millisecond
	// One of this many updates is sent with an outdated revision, which is 2 %.
	updatesPerConflict = 50
	// drainTimeout is the time limit for the last answers.
	drainTimeout = time.Minute
)

// Special revisions of objects that cannot be written.
const (
	absent = 0  // it has not been created
	busy   = -1 // a write is pending
	gone   = -2 // it has been deleted
)

// A kubeWriter performs the writes of all apiservers. A single goroutine uses it, except for
// answered.
type kubeWriter struct {
	connections [kubeobject.Kinds][apiservers]*connection
	flows       [kubeobject.Kinds]*flow
	leases      *eventLeases
	encrypted   bool
	// If caches is not nil, a conflict does not return the object. The next attempt waits for the cache, as in 1.38.
	caches *kubeWatches
	// noConflicts is set for the floor, which compares nothing.
	noConflicts bool
	// revisions has the revision of each object by its number. Events have none, because each is
	// written only once.
	revisions [kubeobject.Kinds][]int64
	renewed   []time.Duration // time of the last renewal of each node's lease
	longest   time.Duration   // longest time between two renewals of a lease

	began  time.Time
	length time.Duration // writes are due until then
	again  []*kubeWrite  // writes to be sent immediately
	later  []*kubeWrite  // writes to be sent later, sorted by time
	unused []*kubeWrite

	updates   int
	planned   int // expected number of conflicts
	conflicts int // actual number of conflicts
	refusals  int
	refusal   error // the last refusal

	answered struct {
		sync.Mutex
		writes []*kubeWrite
	}
}

// A flow has the writes of one kind.
type flow struct {
	schedule
	plan      func(n int) (step, int) // plan returns the step and the object of the n-th write
	next      int
	waiting   int // number of pending writes
	latencies stats.Histogram

	// Numbers of completed writes. The puts include the creates.
	creates, puts, deletes int
}

// A kubeWrite is a pending write. The writer owns it except during its call.
type kubeWrite struct {
	call
	objectWrite
	due time.Duration
	at  time.Duration // earliest time for the next attempt
	// The next attempt waits until the cache has the revision awaits, at most for cacheTimeout after answered.
	awaits   int64
	answered time.Time
	failure  error
	holds    bool // the object is marked as busy for this write
	stale    bool // it is intentionally sent with an outdated revision
	doubtful bool // a refusal has left open whether it was applied
}

// run performs all writes that are due within length. In between, it calls hook.
func (p *kubeWriter) run(ctx context.Context, length time.Duration, hook func()) error {
	p.began, p.length = time.Now(), length
	for at := time.Duration(0); at < length; {
		launch.SleepUntil(p.began.Add(at))
		now := time.Since(p.began)
		if err := p.proceed(ctx, now); err != nil {
			return err
		}
		for k, f := range p.flows {
			for last := f.before(length); f.next < last && f.due(f.next) <= now && f.waiting < mostWaiting; f.next++ {
				if err := p.issue(kubeobject.Kind(k), f, now); err != nil {
					return err
				}
			}
		}
		p.push()
		hook()
		at = p.next(now)
	}
	return p.drain(ctx)
}

// next returns when run has to continue. This is at most a few ticks after now, because answers may
// have arrived.
func (p *kubeWriter) next(now time.Duration) time.Duration {
	earliest := (now/tick + 1) * tick
	next := earliest + 5*tick
	for _, f := range p.flows {
		if f.waiting < mostWaiting {
			next = min(next, f.due(f.next))
		}
	}
	return max(next, earliest)
}

// push writes all gathered requests.
func (p *kubeWriter) push() {
	for _, some := range p.connections {
		for _, c := range some {
			c.push()
		}
	}
}

// drain waits for the pending writes. Writes that were due but never started count as if they had
// waited until the end.
func (p *kubeWriter) drain(ctx context.Context) error {
	waiting := 0
	for _, f := range p.flows {
		for n := f.next; n < f.before(p.length); n++ {
			f.latencies.Add(p.length - f.due(n))
		}
		waiting += f.waiting
	}
	for waiting > 0 {
		launch.SleepUntil(time.Now().Add(tick))
		now := time.Since(p.began)
		if err := p.proceed(ctx, now); err != nil {
			return err
		}
		p.push()
		waiting = 0
		for _, f := range p.flows {
			waiting += f.waiting
		}
		if waiting > 0 && now > p.length+drainTimeout {
			return fmt.Errorf("%d writes have not been done %v after the last was due; %d refusals, the last: %w", waiting, drainTimeout, p.refusals, p.refusal)
		}
	}
	for _, renewed := range p.renewed {
		p.longest = max(p.longest, p.length-renewed)
	}
	return nil
}

// proceed handles the answers that have arrived, and sends the writes that are to be repeated.
func (p *kubeWriter) proceed(ctx context.Context, now time.Duration) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	p.answered.Lock()
	writes := p.answered.writes
	p.answered.writes = nil
	p.answered.Unlock()
	for _, w := range writes {
		if err := p.settle(w, now); err != nil {
			return fmt.Errorf("write a %v: %w", w.kind, err)
		}
	}
	again := p.again
	p.again = nil
	for len(p.later) > 0 && p.later[0].at <= now {
		again = append(again, p.later[0])
		p.later = p.later[1:]
	}
	for _, w := range again {
		if err := p.send(w, now); err != nil {
			return err
		}
	}
	return nil
}

// issue starts the next due write of a flow.
func (p *kubeWriter) issue(k kubeobject.Kind, f *flow, now time.Duration) error {
	var w *kubeWrite
	if n := len(p.unused); n > 0 {
		w, p.unused = p.unused[n-1], p.unused[:n-1]
	} else {
		w = &kubeWrite{}
		w.gather = true
		w.then = func(err error) {
			w.answered, w.failure = time.Now(), err
			p.answered.Lock()
			defer p.answered.Unlock()
			p.answered.writes = append(p.answered.writes, w)
		}
	}
	w.due, w.holds, w.stale, w.doubtful, w.awaits = f.due(f.next), false, false, false, 0
	w.objectWrite = objectWrite{encrypted: p.encrypted, kind: k, now: p.began.Sub(epoch) + w.due}
	w.step, w.object = f.plan(f.next)
	if w.step == update {
		if w.stale = p.updates%updatesPerConflict == 0 && !p.noConflicts; w.stale {
			p.planned++
		}
		p.updates++
	}
	f.waiting++
	return p.send(w, now)
}

// send sends a write, unless another one of its object is pending or it waits for the cache.
func (p *kubeWriter) send(w *kubeWrite, now time.Duration) error {
	// Writes that are due in the same tick use the same apiserver, so they are sent together.
	apiserver := int(w.due/tick) % apiservers
	if w.awaits != 0 {
		if c := p.caches.cache(apiserver, int(w.kind)); c.behind(w.awaits) != nil && time.Since(w.answered) < cacheTimeout {
			c.ask()
			p.again = append(p.again, w)
			return nil
		}
		w.awaits = 0
	}
	if revisions := p.revisions[w.kind]; revisions != nil && !w.holds {
		switch r := revisions[w.object]; {
		case r == gone:
			// The object was deleted while the update waited. A client would get an error.
			if w.stale {
				p.planned--
			}
			p.finish(w, now)
			return nil
		case r == busy || r == absent && w.step != create:
			p.postpone(w, now)
			return nil
		default:
			w.revision, w.holds = r, true
			revisions[w.object] = busy
		}
	}
	if w.kind == kubeobject.Event && w.lease == 0 {
		var err error
		if w.lease, err = p.leases.take(); err != nil {
			return err
		}
	}
	sent := w.objectWrite
	sent.read = w.step != create && p.caches == nil || w.doubtful
	if w.stale {
		sent.revision--
	}
	w.request = sent.appendTo(append(w.request[:0], make([]byte, preludeBytes)...))
	_, err := p.connections[w.kind][apiserver].begin("/etcdserverpb.KV/Txn", &w.call)
	return err
}

func (p *kubeWriter) postpone(w *kubeWrite, now time.Duration) {
	w.at = now + retryAfter
	p.later = append(p.later, w)
}

// temporary reports whether an error is a refusal of an overloaded server.
func temporary(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.ResourceExhausted || code == codes.DeadlineExceeded
}

// settle handles the answer to a write.
func (p *kubeWriter) settle(w *kubeWrite, now time.Duration) error {
	if w.failure != nil {
		return w.failure
	}
	if w.code != codes.OK {
		err := status.Error(w.code, w.message)
		switch {
		case w.code == codes.NotFound && w.kind == kubeobject.Event:
			p.leases.drop(w.lease)
			w.lease = 0
		case temporary(err):
			w.doubtful = w.doubtful || !w.stale
		default:
			return err
		}
		p.refusals++
		p.refusal = err
		p.postpone(w, now)
		return nil
	}
	if len(w.response) < preludeBytes {
		return errors.New("an answer is empty")
	}
	a, err := parseWriteAnswer(w.response[preludeBytes:])
	switch {
	case err != nil:
		return err
	case a.succeeded && w.stale:
		return fmt.Errorf("%q was written although its revision is %d and not %d",
			w.kind.Key(w.object), w.revision, w.revision-1)
	case !a.succeeded && w.stale:
		// Like an apiserver, repeat the write with the revision from the cache or from the answer.
		if p.caches != nil {
			w.awaits = a.store
		} else if a.revision != w.revision {
			return fmt.Errorf("%q has revision %d instead of %d", w.kind.Key(w.object), a.revision, w.revision)
		}
		p.conflicts++
		w.stale = false
		p.again = append(p.again, w)
		return nil
	case !a.succeeded && !w.doubtful && w.step == create:
		return fmt.Errorf("%q is there before it is created", w.kind.Key(w.object))
	case !a.succeeded && !w.doubtful:
		return fmt.Errorf("%q has revision %d instead of %d", w.kind.Key(w.object), a.revision, w.revision)
	}
	// If an earlier attempt was doubtful, a failed comparison shows that it was applied.
	f := p.flows[w.kind]
	if w.step == remove {
		f.deletes++
		a.revision = gone
	} else {
		f.puts++
	}
	if w.step == create {
		f.creates++
	}
	if revisions := p.revisions[w.kind]; revisions != nil {
		revisions[w.object] = a.revision
	}
	at := w.answered.Sub(p.began)
	if w.kind == kubeobject.Lease {
		p.longest = max(p.longest, at-p.renewed[w.object])
		p.renewed[w.object] = at
	}
	p.finish(w, at)
	return nil
}

// finish counts a write that has ended at a time.
func (p *kubeWriter) finish(w *kubeWrite, at time.Duration) {
	f := p.flows[w.kind]
	f.latencies.Add(at - w.due)
	f.waiting--
	p.unused = append(p.unused, w)
}

// close closes the connections.
func (p *kubeWriter) close() {
	for _, some := range p.connections {
		for _, c := range some {
			if c != nil {
				c.Close()
			}
		}
	}
}

// newKubeWriter connects all apiservers to a cluster whose objects have these revisions.
func (t *trial) newKubeWriter(
	ctx context.Context, c *launch.Cluster, z kubeSize, revisions [kubeobject.Kinds][]int64,
) (p *kubeWriter, err error) {
	p = &kubeWriter{encrypted: z.encrypted, noConflicts: t.system.floor, revisions: revisions, renewed: make([]time.Duration, z.nodes)}
	inTurn := func(n int) (step, int) { return update, n % z.nodes }
	p.flows = [kubeobject.Kinds]*flow{
		kubeobject.Lease: {schedule: schedule{z.renewals}, plan: inTurn},
		kubeobject.Node:  {schedule: schedule{z.statuses}, plan: inTurn},
		kubeobject.Pod:   {schedule: schedule{writesPerPod * z.churn}, plan: z.podWrite},
		kubeobject.Event: {schedule: schedule{z.events}, plan: func(n int) (step, int) { return create, n }},
	}
	for k := range p.connections {
		for i := range p.connections[k] {
			if p.connections[k][i], err = connect(memberOf(c, i), false); err != nil {
				p.close()
				return nil, err
			}
		}
	}
	// Events expire after a third of the run, so that as many expire as are created.
	p.leases, err = newEventLeases(ctx, p.connections[kubeobject.Event][0], t.scale.Cluster/3, z.events)
	if err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

// memberOf returns the member that an apiserver uses.
func memberOf(c *launch.Cluster, apiserver int) *launch.Member {
	return c.Members[apiserver%len(c.Members)]
}
