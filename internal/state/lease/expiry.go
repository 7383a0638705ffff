package lease

import "holdfast/internal/lib/ident"

// expiry is an entry of the heap: the time at which the lease in a slot must be checked. slots is the table's array of
// leases; each slot has in at its position in the heap.
type expiry struct {
	time uint64
	slot uint32
}

// expiryHeap is a heap with four children per node, ordered by time. A renewal does not change it. The lease keeps its
// old time in the heap, and moves when that time has come (L4). So a keep-alive costs nothing here, and a lease that is
// kept alive moves once in its TTL, however often it is renewed.
type expiryHeap []expiry

const heapArity = 4

// heapify turns an unordered slice into a heap by time, and records in slots, the table of leases, where each lease is
// in it.
func (o expiryHeap) heapify(slots []slot) {
	for i := len(o)/heapArity + 1; i >= 0; i-- {
		if i < len(o) {
			o.down(slots, uint32(i))
		}
	}
	for i := range o {
		slots[o[i].slot].at = uint32(i)
	}
}

func (o *expiryHeap) push(slots []slot, d expiry) {
	*o = append(*o, d)
	o.up(slots, uint32(len(*o)-1))
}

// remove removes the entry at an index of the heap. The last entry takes its place and is sifted up or down. slots, the
// table of leases, is kept up to date with their positions.
func (o *expiryHeap) remove(slots []slot, at uint32) {
	last := uint32(len(*o) - 1)
	moved := (*o)[last]
	*o = (*o)[:last]
	if at == last {
		return
	}
	(*o)[at] = moved
	slots[moved.slot].at = at
	o.up(slots, at)
	o.down(slots, slots[moved.slot].at)
}

// up sifts the element at a position up. slots, the table of leases, is kept up to date with their positions.
func (o expiryHeap) up(slots []slot, at uint32) {
	d := o[at]
	for at > 0 {
		parent := (at - 1) / heapArity
		if o[parent].time <= d.time {
			break
		}
		o[at] = o[parent]
		slots[o[at].slot].at = at
		at = parent
	}
	o[at] = d
	slots[d.slot].at = at
}

// down sifts the element at a position down. slots, the table of leases, is kept up to date with their positions.
func (o expiryHeap) down(slots []slot, at uint32) {
	d := o[at]
	for {
		first := int(at)*heapArity + 1
		if first >= len(o) {
			break
		}
		least := first
		for i := first + 1; i < min(first+heapArity, len(o)); i++ {
			if o[i].time < o[least].time {
				least = i
			}
		}
		if o[least].time >= d.time {
			break
		}
		o[at] = o[least]
		slots[o[at].slot].at = at
		at = uint32(least)
	}
	o[at] = d
	slots[d.slot].at = at
}

// RetryAfter is the time, in nanoseconds of cluster time, before Due returns the same lease again. No TTL is shorter.
const RetryAfter = NanosPerSecond / 2

// dueSteps limits the time for which a call of Due holds the lock.
const dueSteps = 1 << 12

// Due returns up to limit leases whose deadline has passed at the time now, oldest first; more says that there may be
// others. A lease that still exists is returned again after RetryAfter. Renewals do not update the heap, so a renewed
// lease is moved to its new deadline here.
func (t *Table) Due(now uint64, limit int) (ids []ident.LeaseID, more bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	byTime, slots := t.mu.order, t.mu.slots
	for range dueSteps {
		if len(byTime) == 0 || byTime[0].time > now {
			return ids, false
		}
		if len(ids) == limit {
			break
		}
		l := &slots[byTime[0].slot]
		if l.Deadline > now {
			byTime[0].time = l.Deadline
		} else {
			ids = append(ids, l.ID)
			byTime[0].time = now + RetryAfter
		}
		byTime.down(slots, 0)
	}
	return ids, true
}

// DueBy returns up to limit leases that are due at the time until, oldest first, without changing what Due returns. It
// moves each one out of the way in the heap to reach the next, and puts them back at the end.
func (t *Table) DueBy(until uint64, limit int) (ids []ident.LeaseID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	byTime, slots := t.mu.order, t.mu.slots
	var found []expiry
	for range dueSteps {
		if len(byTime) == 0 || byTime[0].time > until || len(found) == limit {
			break
		}
		if l := slots[byTime[0].slot]; l.Deadline > until {
			byTime[0].time = l.Deadline
		} else {
			ids, found = append(ids, l.ID), append(found, byTime[0])
			byTime[0].time = until + 1 // for the time of this call
		}
		byTime.down(slots, 0)
	}
	for _, d := range found {
		at := slots[d.slot].at
		byTime[at] = d
		byTime.up(slots, at)
	}
	return ids
}

// Next returns a time before which no lease is due. any is false if there are no leases.
func (t *Table) Next() (time uint64, any bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if len(t.mu.order) == 0 {
		return 0, false
	}
	return t.mu.order[0].time, true
}
