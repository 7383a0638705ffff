package admission

import (
	"cmp"
	"container/heap"
	"container/list"
)

// lane has the small writes of all connections, the costly ones, or the counted ones.
type lane[T any] struct {
	flows    map[uint64]*flow[T] // by connection
	turns    turns[T]            // the flows with waiting writes
	arrivals uint64              // counts the flows that have entered turns
	waiting  list.List           // of *Ticket[T]: the waiting writes of all flows, oldest first
	overtook work                // admitted ahead of the oldest write, less what the oldest writes have got in return

	window     work
	unfinished work // of the admitted writes
	done       work // of all applied writes; only differences are used
	scanWork   work // the average of the last scans of all connections
}

// flow has the writes of one connection in one lane.
type flow[T any] struct {
	lane        *lane[T]
	connection  uint64
	tickets     int       // waiting or admitted
	waiting     list.List // of *Ticket[T], oldest first
	waitingWork work      // their known work
	recent      work      // of the admitted writes; halved every halfLife
	scanWork    work      // the average of its last scans; 0 before the first

	// Its place in lane.turns, while writes wait.
	next    work // of its oldest write
	arrival uint64
	index   int
}

// newLane returns a lane that admits one scan at a time until it has timed some.
func newLane[T any]() lane[T] {
	return lane[T]{flows: map[uint64]*flow[T]{}, window: leastWindow, scanWork: backlog}
}

// join makes t a write of the connection's flow, and creates that flow if there is none.
func (l *lane[T]) join(t *Ticket[T], connection uint64) {
	f := l.flows[connection]
	if f == nil {
		f = &flow[T]{lane: l, connection: connection}
		l.flows[connection] = f
	}
	t.flow = f
	f.tickets++
}

// hasRoom does not ask for the size of the next write, so that a write larger than the window is admitted too.
func (l *lane[T]) hasRoom() bool { return l.unfinished < l.window }

// takeTurn returns the write that goes next, and takes its flow out of turns. The lightest flow and the oldest write
// get equal work. The first keeps light clients fast (A3). The second serves a connection that is heavy because it
// carries many clients, and an expensive write among any number of cheaper ones (A4).
func (l *lane[T]) takeTurn() *Ticket[T] {
	t, oldest := l.turns[0].oldest(), l.waiting.Front().Value.(*Ticket[T])
	if t != oldest && l.overtook < oldest.expectedWork() {
		l.overtook += t.expectedWork()
	} else {
		t = oldest
		l.overtook = max(0, l.overtook-t.expectedWork())
	}
	heap.Remove(&l.turns, t.flow.index)
	return t
}

// schedule gives f a place for its oldest write.
func (l *lane[T]) schedule(f *flow[T]) {
	l.arrivals++
	f.next, f.arrival = f.oldest().expectedWork(), l.arrivals
	heap.Push(&l.turns, f)
}

// age halves the recent work of all flows, and forgets the idle ones.
func (l *lane[T]) age() {
	for connection, f := range l.flows {
		f.recent /= 2
		if f.recent == 0 && f.tickets == 0 {
			delete(l.flows, connection)
		}
	}
	for _, f := range l.turns {
		f.next = f.oldest().expectedWork() // more may be known about scans by now
	}
	heap.Init(&l.turns)
}

// rank includes the next write. Otherwise a client that opens a connection for each write would always be first.
func (f *flow[T]) rank() work { return f.recent + f.next }

func (f *flow[T]) oldest() *Ticket[T] { return f.waiting.Front().Value.(*Ticket[T]) }
func (f *flow[T]) newest() *Ticket[T] { return f.waiting.Back().Value.(*Ticket[T]) }

// expectedScanWork returns the work that is expected of the next scan. A new connection may belong to a herd, so it
// is judged by the scans of the others.
func (f *flow[T]) expectedScanWork() work {
	return cmp.Or(f.scanWork, max(f.lane.scanWork, firstScanWork))
}

// turns is a heap of flows, with the lightest on top.
type turns[T any] []*flow[T]

// Len implements heap.Interface.
func (h *turns[T]) Len() int { return len(*h) }

// Less orders flows by rank, and those of equal rank by arrival.
func (h *turns[T]) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	return a.rank() < b.rank() || a.rank() == b.rank() && a.arrival < b.arrival
}

// Swap implements heap.Interface.
func (h *turns[T]) Swap(i, j int) {
	flows := *h
	flows[i], flows[j] = flows[j], flows[i]
	flows[i].index, flows[j].index = i, j
}

// Push implements heap.Interface.
func (h *turns[T]) Push(x any) {
	f := x.(*flow[T])
	f.index = len(*h)
	*h = append(*h, f)
}

// Pop implements heap.Interface.
func (h *turns[T]) Pop() any {
	last := len(*h) - 1
	f := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return f
}
