package admission

import (
	"errors"
	"fmt"
	"testing"

	"holdfast/internal/state/command"
)

// lockDemand describes a transaction that queues for a lock, on a connection of its own.
func lockDemand(name string, waiter int) *command.Demand {
	put := command.Op{Put: &command.Put{Key: fmt.Append(nil, name, "/", waiter)}}
	owner := command.Op{Range: &command.Range{Interval: command.NewInterval([]byte(name+"/"), []byte(name+"0"))}}
	d := &command.Demand{Connection: uint64(waiter)}
	d.Describe(&command.Txn{Success: []command.Op{put, owner}, Failure: []command.Op{owner}})
	return d
}

// holding returns the ScanSize of a store that has so many keys in each range.
func holding(keys int, err error) ScanSize {
	return func(command.Interval, func(int, int) bool) (int, int, error) { return keys, 30 * keys, err }
}

// A8: of a burst of locks, only those whose ranges hold little leave the costly lane.
func TestCountedLocks(t *testing.T) {
	const burst = 5000
	for name, scene := range map[string]struct {
		locks       int
		store       ScanSize
		window      work
		least, most int
	}{
		"free locks":          {burst, holding(0, nil), 1000 * ms, burst - 1, burst - 1},
		"the least window":    {burst, holding(0, nil), leastWindow, 100, 400},
		"a herd for one lock": {1, holding(0, nil), 1000 * ms, 50, 250},
		"long queues":         {burst, holding(1000, nil), 1000 * ms, 0, 0},
		"an unreadable store": {burst, holding(0, errors.New("damaged")), 1000 * ms, 0, 0},
	} {
		q := NewQueue[int]()
		q.counted.window = scene.window
		for i := range burst {
			q.Add(new(Ticket[int]), lockDemand(fmt.Sprint(i%scene.locks), i), 100, 0)
		}
		admitted := 0
		for c := q.NextCount(); c != nil; c = q.NextCount() {
			if c.Run(scene.store); q.Counted(c, 0) != nil {
				admitted++
			}
		}
		if admitted < scene.least || admitted > scene.most {
			t.Errorf("%s: %d writes have left the costly lane", name, admitted)
		}
	}
}

// A count does not admit another write that has reused its ticket meanwhile.
func TestCountOfReusedTicket(t *testing.T) {
	q := NewQueue[int]()
	var first, reused Ticket[int]
	q.Add(&first, lockDemand("first", 1), 100, 0)
	q.Add(&reused, lockDemand("free", 2), 100, 0)
	c := q.NextCount()
	q.Remove(&reused)
	q.Add(&reused, lockDemand("other", 3), 100, 0)
	if c.Run(holding(0, nil)); q.Counted(c, 0) != nil || !q.WantsCount() {
		t.Error("the count of one write was used for another")
	}
}
