package admission

import (
	"container/heap"
	"container/list"
	"time"

	"holdfast/internal/state/command"
)

// Queue gives the writes of one member's clients their turns. T is what its owner knows of a write.
type Queue[T any] struct {
	small, costly lane[T]
	counted       lane[T] // no write waits in it; see count.go
	base          baseLatency
	aged          time.Duration // when the lanes were last aged
	observed      Load          // at the last call of Observe

	uncounted list.List // of *Ticket[T]: the waiting writes that may turn out to be small, oldest first
	// unapplied has the puts of the admitted writes that scan. Without them, all waiters for a lock would find it free.
	unapplied sortedPuts

	waiting, waitingBytes int
	// heaviest is the flow with the most waiting work, or nil. Flows are compared with it when they get a write and
	// at each tick, which saves a search at each refusal.
	heaviest *flow[T]
}

// Ticket is the place of a write in a Queue, from Add until Remove. It must not be copied meanwhile.
type Ticket[T any] struct {
	Owner T

	flow      *flow[T] // nil outside of the queue
	size      int
	known     work
	scans     bool               // known leaves out its scans
	footprint *command.Footprint // may be nil

	// Set while the write waits.
	place     *list.Element // in flow.waiting
	lanePlace *list.Element // in lane.waiting
	uncounted *list.Element // in Queue.uncounted, or nil

	// Set when the write is admitted.
	charged    work
	admitted   time.Duration
	doneBefore work // lane.done
	loadBefore Load // Queue.observed
}

// halfLife is the time after which a connection's work counts half.
const halfLife = 500 * time.Millisecond

// NewQueue returns an empty queue.
func NewQueue[T any]() *Queue[T] {
	return &Queue[T]{small: newLane[T](), costly: newLane[T](), counted: newLane[T]()}
}

// Waits reports whether the write waits for its turn.
func (t *Ticket[T]) Waits() bool { return t.place != nil }

func (t *Ticket[T]) expectedWork() work {
	if t.scans {
		return t.known + t.flow.expectedScanWork()
	}
	return t.known
}

// admit counts the write against its connection and the window of its lane.
func (q *Queue[T]) admit(t *Ticket[T], now time.Duration) {
	l := t.flow.lane
	t.charged, t.admitted, t.doneBefore, t.loadBefore = t.expectedWork(), now, l.done, q.observed
	t.flow.recent += t.charged
	l.unfinished += t.charged
	if t.footprint != nil {
		q.unapplied.add(t.footprint.Puts)
	}
}

func (q *Queue[T]) laneFor(d *command.Demand, known work) *lane[T] {
	if d.Scans || known > maxSmallWork {
		return &q.costly
	}
	return &q.small
}

// Add enters a write of size bytes, and reports whether it is admitted at once. Otherwise Next or Counted returns
// it later.
func (q *Queue[T]) Add(t *Ticket[T], d *command.Demand, size int, now time.Duration) (admitted bool) {
	t.size, t.known, t.scans, t.footprint = size, knownWork(d, size), d.Scans, d.Footprint
	l := q.laneFor(d, t.known)
	l.join(t, d.Connection)
	if len(l.turns) == 0 && l.hasRoom() {
		q.admit(t, now)
		return true
	}
	f := t.flow
	t.place, t.lanePlace = f.waiting.PushBack(t), l.waiting.PushBack(t)
	if t.footprint != nil {
		t.uncounted = q.uncounted.PushBack(t)
	}
	f.waitingWork += t.known
	q.waiting++
	q.waitingBytes += size
	if f.waiting.Len() == 1 {
		l.schedule(f)
	}
	q.weigh(f)
	return false
}

// Next admits the write whose turn it is. It returns nil if no write waits in a lane with room.
func (q *Queue[T]) Next(now time.Duration) *Ticket[T] {
	for _, l := range [...]*lane[T]{&q.small, &q.costly} {
		if len(l.turns) == 0 || !l.hasRoom() {
			continue
		}
		t := l.takeTurn()
		q.endWait(t)
		q.admit(t, now)
		if t.flow.waiting.Len() > 0 {
			l.schedule(t.flow)
		}
		q.base.congested = true
		return t
	}
	return nil
}

// Applied learns from an admitted write that has been applied. took is the applier's time for it, or 0 if that was not
// measured. committed is a time at which it was committed. Like Remove, Applied ignores a ticket that is not in the
// queue.
func (q *Queue[T]) Applied(t *Ticket[T], took, committed, now time.Duration) {
	f := t.flow
	if f == nil {
		return
	}
	l := f.lane
	if t.scans {
		f.scanWork = max(average(f.expectedScanWork(), took), minScanWork)
		l.scanWork = average(l.scanWork, took)
	}
	l.done += t.charged
	q.base.load.ownBytes += int64(t.size)
	latency := now - t.admitted
	if q.observed.since(t.loadBefore).light(latency) {
		// Too little was ahead of this write to delay it. So the disk or the link takes that long now, however fast it
		// was before.
		q.base = baseLatency{}
	}
	// The base latency leaves out the applier, whose backlog may come from a flood at another member.
	base := q.base.observe(committed-t.admitted, now)
	l.window = windowFor(l.done-t.doneBefore, latency, base)
}

// Remove takes a write out of the queue, whether it waits or was admitted. The ticket may then be used again.
func (q *Queue[T]) Remove(t *Ticket[T]) {
	f := t.flow
	if f == nil {
		return
	}
	if t.Waits() {
		q.endWait(t)
		if f.waiting.Len() == 0 {
			heap.Remove(&f.lane.turns, f.index)
		}
	} else {
		f.lane.unfinished -= t.charged
		if t.footprint != nil {
			q.unapplied.remove(t.footprint.Puts)
		}
	}
	f.tickets--
	t.flow, t.footprint = nil, nil
}

// endWait takes t out of the waiting writes.
func (q *Queue[T]) endWait(t *Ticket[T]) {
	f := t.flow
	f.waiting.Remove(t.place)
	f.lane.waiting.Remove(t.lanePlace)
	t.place, t.lanePlace = nil, nil
	q.endCount(t)
	f.waitingWork -= t.known
	q.waiting--
	q.waitingBytes -= t.size
	if f == q.heaviest && f.waiting.Len() == 0 {
		q.heaviest = nil
	}
}

// weigh makes f, which has waiting writes, the heaviest flow if it is.
func (q *Queue[T]) weigh(f *flow[T]) {
	if q.heaviest == nil || f.waitingWork > q.heaviest.waitingWork {
		q.heaviest = f
	}
}

// Victim returns the waiting write to refuse when there is no memory for a new command: the newest write of the
// heaviest connection. It returns nil if the new command is the one to refuse. d is nil for a command that needs no
// turn.
func (q *Queue[T]) Victim(d *command.Demand, size int) *Ticket[T] {
	var own work
	if d != nil {
		own = knownWork(d, size)
		if f := q.laneFor(d, own).flows[d.Connection]; f != nil {
			own += f.waitingWork
		}
	}
	if q.heaviest == nil || q.heaviest.waitingWork <= own {
		return nil
	}
	return q.heaviest.newest()
}

// Heaviest returns the oldest waiting write of the connection with the most waiting work, or nil.
func (q *Queue[T]) Heaviest() *Ticket[T] {
	if q.heaviest == nil {
		return nil
	}
	return q.heaviest.oldest()
}

// Waiting returns the number and the size of the writes that wait for their turn.
func (q *Queue[T]) Waiting() (count, bytes int) { return q.waiting, q.waitingBytes }

// Tick lets time pass. The owner calls it a few times in a second.
func (q *Queue[T]) Tick(now time.Duration) {
	if now-q.aged >= halfLife {
		q.aged = now
		q.small.age()
		q.costly.age()
		q.counted.age()
	}
	for _, l := range [...]*lane[T]{&q.small, &q.costly} {
		for _, f := range l.turns {
			q.weigh(f)
		}
	}
}

// LeaderChanged forgets how long writes take, because the new leader may be further away.
func (q *Queue[T]) LeaderChanged() { q.base = baseLatency{} }
