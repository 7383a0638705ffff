package kubeload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/bench/kubeobject"
	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/wire"
	"holdfast/internal/testkit/hardware"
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

// A Writer performs the writes of all apiservers. A single goroutine uses it, except for
// answered.
type Writer struct {
	connections [kubeobject.Kinds][apiservers]*wire.Connection
	Flows       [kubeobject.Kinds]*Flow
	leases      *eventLeases
	encrypted   bool
	// If caches is not nil, a conflict does not return the object. The next attempt waits for the cache, as in 1.38.
	caches *Watches
	// NoConflicts is set for the floor, which compares nothing.
	noConflicts bool
	// revisions has the revision of each object by its number. Events have none, because each is
	// written only once.
	revisions [kubeobject.Kinds][]int64
	renewed   []time.Duration // time of the last renewal of each node's lease
	Longest   time.Duration   // longest time between two renewals of a lease

	began  time.Time
	Length time.Duration // writes are due until then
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

// A Flow has the writes of one kind.
type Flow struct {
	load.Schedule
	plan      func(n int) (Step, int) // plan returns the step and the object of the n-th write
	Next      int
	waiting   int // number of pending writes
	Latencies stats.Histogram

	// Numbers of completed writes. The puts include the creates.
	creates, puts, deletes int
}

// A kubeWrite is a pending write. The writer owns it except during its call.
type kubeWrite struct {
	wire.Call
	ObjectWrite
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
func (p *Writer) run(ctx context.Context, length time.Duration, hook func()) error {
	p.began, p.Length = time.Now(), length
	for at := time.Duration(0); at < length; {
		hardware.SleepUntil(p.began.Add(at))
		now := time.Since(p.began)
		if err := p.proceed(ctx, now); err != nil {
			return err
		}
		for k, f := range p.Flows {
			for last := f.Before(length); f.Next < last && f.Due(f.Next) <= now && f.waiting < mostWaiting; f.Next++ {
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
func (p *Writer) next(now time.Duration) time.Duration {
	earliest := (now/load.Tick + 1) * load.Tick
	next := earliest + 5*load.Tick
	for _, f := range p.Flows {
		if f.waiting < mostWaiting {
			next = min(next, f.Due(f.Next))
		}
	}
	return max(next, earliest)
}

// push writes all gathered requests.
func (p *Writer) push() {
	for _, some := range p.connections {
		for _, c := range some {
			c.Push()
		}
	}
}

// drain waits for the pending writes. Writes that were due but never started count as if they had
// waited until the end.
func (p *Writer) drain(ctx context.Context) error {
	waiting := 0
	for _, f := range p.Flows {
		for n := f.Next; n < f.Before(p.Length); n++ {
			f.Latencies.Add(p.Length - f.Due(n))
		}
		waiting += f.waiting
	}
	for waiting > 0 {
		hardware.SleepUntil(time.Now().Add(load.Tick))
		now := time.Since(p.began)
		if err := p.proceed(ctx, now); err != nil {
			return err
		}
		p.push()
		waiting = 0
		for _, f := range p.Flows {
			waiting += f.waiting
		}
		if waiting > 0 && now > p.Length+drainTimeout {
			return fmt.Errorf("%d writes have not been done %v after the last was due; %d refusals, the last: %w", waiting, drainTimeout, p.refusals, p.refusal)
		}
	}
	for _, renewed := range p.renewed {
		p.Longest = max(p.Longest, p.Length-renewed)
	}
	return nil
}

// proceed handles the answers that have arrived, and sends the writes that are to be repeated.
func (p *Writer) proceed(ctx context.Context, now time.Duration) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	p.answered.Lock()
	writes := p.answered.writes
	p.answered.writes = nil
	p.answered.Unlock()
	for _, w := range writes {
		if err := p.settle(w, now); err != nil {
			return fmt.Errorf("write a %v: %w", w.Kind, err)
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
func (p *Writer) issue(k kubeobject.Kind, f *Flow, now time.Duration) error {
	var w *kubeWrite
	if n := len(p.unused); n > 0 {
		w, p.unused = p.unused[n-1], p.unused[:n-1]
	} else {
		w = &kubeWrite{}
		w.Gather = true
		w.Then = func(err error) {
			w.answered, w.failure = time.Now(), err
			p.answered.Lock()
			defer p.answered.Unlock()
			p.answered.writes = append(p.answered.writes, w)
		}
	}
	w.due, w.holds, w.stale, w.doubtful, w.awaits = f.Due(f.Next), false, false, false, 0
	w.ObjectWrite = ObjectWrite{encrypted: p.encrypted, Kind: k, now: p.began.Sub(load.Epoch) + w.due}
	w.Step, w.object = f.plan(f.Next)
	if w.Step == Update {
		if w.stale = p.updates%updatesPerConflict == 0 && !p.noConflicts; w.stale {
			p.planned++
		}
		p.updates++
	}
	f.waiting++
	return p.send(w, now)
}

// send sends a write, unless another one of its object is pending or it waits for the cache.
func (p *Writer) send(w *kubeWrite, now time.Duration) error {
	// Writes that are due in the same tick use the same apiserver, so they are sent together.
	apiserver := int(w.due/load.Tick) % apiservers
	if w.awaits != 0 {
		if c := p.caches.cache(apiserver, int(w.Kind)); c.behind(w.awaits) != nil &&
			time.Since(w.answered) < cacheTimeout {
			c.ask()
			p.again = append(p.again, w)
			return nil
		}
		w.awaits = 0
	}
	if revisions := p.revisions[w.Kind]; revisions != nil && !w.holds {
		switch r := revisions[w.object]; {
		case r == gone:
			// The object was deleted while the update waited. A client would get an error.
			if w.stale {
				p.planned--
			}
			p.finish(w, now)
			return nil
		case r == busy || r == absent && w.Step != Create:
			p.postpone(w, now)
			return nil
		default:
			w.Revision, w.holds = r, true
			revisions[w.object] = busy
		}
	}
	if w.Kind == kubeobject.Event && w.lease == 0 {
		var err error
		if w.lease, err = p.leases.take(); err != nil {
			return err
		}
	}
	sent := w.ObjectWrite
	sent.read = w.Step != Create && p.caches == nil || w.doubtful
	if w.stale {
		sent.Revision--
	}
	w.Request = sent.AppendTo(append(w.Request[:0], make([]byte, wire.PreludeBytes)...))
	_, err := p.connections[w.Kind][apiserver].Begin("/etcdserverpb.KV/Txn", &w.Call)
	return err
}

func (p *Writer) postpone(w *kubeWrite, now time.Duration) {
	w.at = now + retryAfter
	p.later = append(p.later, w)
}

// temporary reports whether an error is a refusal of an overloaded server.
func temporary(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.ResourceExhausted || code == codes.DeadlineExceeded
}

// settle handles the answer to a write.
func (p *Writer) settle(w *kubeWrite, now time.Duration) error {
	if w.failure != nil {
		return w.failure
	}
	if w.Code != codes.OK {
		err := status.Error(w.Code, w.Message)
		switch {
		case w.Code == codes.NotFound && w.Kind == kubeobject.Event:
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
	if len(w.Response) < wire.PreludeBytes {
		return errors.New("an answer is empty")
	}
	a, err := parseWriteAnswer(w.Response[wire.PreludeBytes:])
	switch {
	case err != nil:
		return err
	case a.succeeded && w.stale:
		return fmt.Errorf("%q was written although its revision is %d and not %d",
			w.Kind.Key(w.object), w.Revision, w.Revision-1)
	case !a.succeeded && w.stale:
		// Like an apiserver, repeat the write with the revision from the cache or from the answer.
		if p.caches != nil {
			w.awaits = a.store
		} else if a.revision != w.Revision {
			return fmt.Errorf("%q has revision %d instead of %d", w.Kind.Key(w.object), a.revision, w.Revision)
		}
		p.conflicts++
		w.stale = false
		p.again = append(p.again, w)
		return nil
	case !a.succeeded && !w.doubtful && w.Step == Create:
		return fmt.Errorf("%q is there before it is created", w.Kind.Key(w.object))
	case !a.succeeded && !w.doubtful:
		return fmt.Errorf("%q has revision %d instead of %d", w.Kind.Key(w.object), a.revision, w.Revision)
	}
	// If an earlier attempt was doubtful, a failed comparison shows that it was applied.
	f := p.Flows[w.Kind]
	if w.Step == Remove {
		f.deletes++
		a.revision = gone
	} else {
		f.puts++
	}
	if w.Step == Create {
		f.creates++
	}
	if revisions := p.revisions[w.Kind]; revisions != nil {
		revisions[w.object] = a.revision
	}
	at := w.answered.Sub(p.began)
	if w.Kind == kubeobject.Lease {
		p.Longest = max(p.Longest, at-p.renewed[w.object])
		p.renewed[w.object] = at
	}
	p.finish(w, at)
	return nil
}

// finish counts a write that has ended at a time.
func (p *Writer) finish(w *kubeWrite, at time.Duration) {
	f := p.Flows[w.Kind]
	f.Latencies.Add(at - w.due)
	f.waiting--
	p.unused = append(p.unused, w)
}

// close closes the connections.
func (p *Writer) close() {
	for _, some := range p.connections {
		for _, c := range some {
			if c != nil {
				c.Close()
			}
		}
	}
}

// newKubeWriter connects all apiservers to a cluster whose objects have these revisions.
func (w Work) newKubeWriter(
	ctx context.Context, c *launch.Cluster, revisions [kubeobject.Kinds][]int64,
) (p *Writer, err error) {
	z := w.Size
	p = &Writer{encrypted: z.Encrypted, noConflicts: w.NoConflicts, revisions: revisions,
		renewed: make([]time.Duration, z.Nodes)}
	inTurn := func(n int) (Step, int) { return Update, n % z.Nodes }
	p.Flows = [kubeobject.Kinds]*Flow{
		kubeobject.Lease: {Schedule: load.Schedule{PerSecond: z.Renewals}, plan: inTurn},
		kubeobject.Node:  {Schedule: load.Schedule{PerSecond: z.Statuses}, plan: inTurn},
		kubeobject.Pod:   {Schedule: load.Schedule{PerSecond: WritesPerPod * z.Churn}, plan: z.podWrite},
		kubeobject.Event: {Schedule: load.Schedule{PerSecond: z.Events},
			plan: func(n int) (Step, int) { return Create, n }},
	}
	for k := range p.connections {
		for i := range p.connections[k] {
			if p.connections[k][i], err = wire.Connect(memberOf(c, i), false); err != nil {
				p.close()
				return nil, err
			}
		}
	}
	// Events expire after a third of the run, so that as many expire as are created.
	p.leases, err = newEventLeases(ctx, p.connections[kubeobject.Event][0], w.Length/3, z.Events)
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

// Written returns the number of completed writes.
func (p *Writer) Written() int {
	n := 0
	for _, f := range p.Flows {
		n += f.puts + f.deletes
	}
	return n
}

// Grown returns the increase in the number of pods.
func (p *Writer) Grown() int {
	return p.Flows[kubeobject.Pod].creates - p.Flows[kubeobject.Pod].deletes
}
