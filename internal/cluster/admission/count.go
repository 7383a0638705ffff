package admission

import (
	"bytes"
	"container/list"
	"slices"
	"time"

	"holdfast/internal/state/command"
)

// A write that scans begins in the costly lane. If it has to wait there, its ranges are counted. If they hold little,
// it is admitted in the lane of counted writes. Otherwise it has lost nothing: it keeps its place during the count.

// Count is the task of finding out whether a waiting write is small.
type Count[T any] struct {
	ticket *Ticket[T]
	place  *list.Element // ticket.uncounted; it tells the write from a later one that reuses the ticket
	ranges []command.Interval
	work   work // of the write, as far as it is counted
}

// ScanSize returns how much a scan of iv would read from the store. It may stop when enough reports true.
type ScanSize func(iv command.Interval, enough func(records, bytes int) bool) (records, bytes int, err error)

// WantsCount reports whether NextCount has a task. A range may grow while its write waits, so a write is counted only
// when it could be admitted at once.
func (q *Queue[T]) WantsCount() bool { return q.uncounted.Len() > 0 && q.counted.hasRoom() }

// NextCount returns the task for the oldest write that has not been counted, or nil. The owner passes it to Counted
// before it asks for the next one, so that each count includes the writes that the earlier ones have admitted.
func (q *Queue[T]) NextCount() *Count[T] {
	if !q.WantsCount() {
		return nil
	}
	t := q.uncounted.Front().Value.(*Ticket[T])
	c := &Count[T]{ticket: t, place: t.uncounted, ranges: t.footprint.Ranges, work: t.known}
	// Keys move from unapplied to the store. So in this order a key may be counted twice, but is never missed.
	for _, iv := range c.ranges {
		for _, put := range q.unapplied[q.unapplied.search(iv.Start):] {
			if !iv.Contains(put.Key) || !c.small() {
				break
			}
			c.work += readWork(1, len(put.Key)+len(put.Value))
		}
	}
	return c
}

func (c *Count[T]) small() bool { return c.work <= maxSmallWork }

// Run counts the stored keys, until the write is known to be costly. It touches neither the queue nor the ticket, so
// the owner calls it without its lock.
func (c *Count[T]) Run(size ScanSize) {
	enough := func(records, bytes int) bool { return c.work+readWork(records, bytes) > maxSmallWork }
	for _, iv := range c.ranges {
		if !c.small() {
			return
		}
		records, bytes, err := size(iv, enough)
		c.work += readWork(records, bytes)
		if err != nil {
			c.work += maxSmallWork // the write stays costly; if the store is damaged, the applier reports that
		}
	}
}

// Counted admits and returns the write of a count that has run, if it is small. Otherwise it returns nil.
func (q *Queue[T]) Counted(c *Count[T], now time.Duration) *Ticket[T] {
	t := c.ticket
	switch {
	case t.uncounted != c.place: // it has had its turn meanwhile, or has left
		return nil
	case !c.small():
		q.endCount(t)
		return nil
	case !q.counted.hasRoom(): // it is counted again when there is room
		return nil
	}
	connection, footprint := t.flow.connection, t.footprint
	q.Remove(t)
	t.known, t.scans, t.footprint = c.work, false, footprint
	q.counted.join(t, connection)
	q.admit(t, now)
	return t
}

// endCount takes t out of the writes that are still to be counted.
func (q *Queue[T]) endCount(t *Ticket[T]) {
	if t.uncounted != nil {
		q.uncounted.Remove(t.uncounted)
		t.uncounted = nil
	}
}

// sortedPuts is a list of puts in the order of their keys.
type sortedPuts []*command.Put

// search returns the index of the first put whose key is not below key.
func (s *sortedPuts) search(key []byte) int {
	i, _ := slices.BinarySearchFunc(*s, key, func(p *command.Put, key []byte) int { return bytes.Compare(p.Key, key) })
	return i
}

func (s *sortedPuts) add(puts []*command.Put) {
	for _, put := range puts {
		*s = slices.Insert(*s, s.search(put.Key), put)
	}
}

// remove undoes one call of add.
func (s *sortedPuts) remove(puts []*command.Put) {
	for _, put := range puts {
		i := s.search(put.Key)
		i += slices.Index((*s)[i:], put)
		*s = slices.Delete(*s, i, i+1)
	}
}
