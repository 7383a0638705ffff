package watch

import "sync"

// queue is a FIFO of items in linked pages. Pages come from a shared pool and go back to it as soon as they are empty.
// So an empty queue takes no memory, and neither does a queue after a burst, such as the creation of many watchers.
type queue struct {
	first, last *page
	from, to    int // next to pop: first.items[from]; next to fill: last.items[to]
	size        int
}

// page is one link of a queue. Its size is about one kilobyte.
type page struct {
	items [31]item
	next  *page
}

// pages holds the unused pages. All their items are zero.
var pages = sync.Pool{New: func() any { return new(page) }}

func (q *queue) len() int { return q.size }

func (q *queue) push(i item) {
	switch {
	case q.last == nil:
		q.last = pages.Get().(*page)
		q.first, q.from, q.to = q.last, 0, 0
	case q.to == len(q.last.items):
		q.last.next = pages.Get().(*page)
		q.last, q.to = q.last.next, 0
	}
	q.last.items[q.to] = i
	q.to++
	q.size++
}

// all yields the items, oldest first.
func (q *queue) all(yield func(item) bool) {
	p, at := q.first, q.from
	for range q.size {
		if at == len(p.items) {
			p, at = p.next, 0
		}
		if !yield(p.items[at]) {
			return
		}
		at++
	}
}

// pop removes and returns the oldest item. The queue must not be empty.
func (q *queue) pop() item {
	b := q.first
	i := b.items[q.from]
	b.items[q.from] = item{}
	q.from++
	q.size--
	if q.size == 0 || q.from == len(b.items) {
		if q.first, q.from, b.next = b.next, 0, nil; q.first == nil {
			q.last = nil
		}
		pages.Put(b)
	}
	return i
}
