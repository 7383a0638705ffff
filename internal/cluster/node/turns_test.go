package node

import (
	"context"
	"errors"
	"testing"
	"time"

	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// windowFiller is the payload of a write that fills the window of its lane.
var windowFiller = make([]byte, 5<<20)

func addCostly(q *proposalQueue, connection uint64, caller Caller) (*proposal, error) {
	p := proposalOf("")
	p.command.Payload, p.command.Demand = windowFiller, &command.Demand{Connection: connection}
	p.caller, p.deadline = caller, 7*time.Second
	_, err := q.add(p)
	return p, err
}

func takeAdmitted(q *proposalQueue) []*proposal {
	q.admit()
	return q.take(nil, 1<<30, 1)
}

// A write in the log counts as backlog although its caller has left. The next write gets its whole timeout in the log.
func TestAbandonedWriteStaysBacklog(t *testing.T) {
	q := newProposalQueue(10, 1<<30)
	first, _ := addCostly(q, 1, nil)
	second, _ := addCostly(q, 1, nil)
	takeAdmitted(q)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := q.wait(ctx, first); !errors.Is(err, context.Canceled) || len(takeAdmitted(q)) != 0 {
		t.Fatalf("the second write has entered the log, or the caller got %v", err)
	}
	q.now = func() time.Duration { return 6 * time.Second }
	q.deliver([]machine.Reply{{Origin: first.command.Origin}})
	if batch := takeAdmitted(q); len(batch) != 1 || second.deadline != 13*time.Second {
		t.Errorf("%d writes are packed, with the deadline %v", len(batch), second.deadline)
	}
}

// A full queue refuses the heaviest connection, and takes the commands of others in place of its newest writes.
func TestHeaviestIsRefusedFirst(t *testing.T) {
	q := newProposalQueue(5, 1<<30)
	var heavy [5]told
	for i := range heavy {
		_, _ = addCostly(q, 1, &heavy[i])
	}
	if _, err := addCostly(q, 1, new(told)); !errors.Is(err, ErrTooManyRequests) {
		t.Errorf("the heavy connection: %v", err)
	}
	if _, err := addCostly(q, 2, new(told)); err != nil {
		t.Errorf("a light connection: %v", err)
	}
	login := added(t, q, "it needs no turn")
	for i, c := range heavy {
		if errors.Is(c.err, ErrTooManyRequests) != (i >= 3) {
			t.Errorf("write %d of the heavy connection: %v", i, c.err)
		}
	}
	if batch := takeAdmitted(q); len(batch) != 2 || batch[1] != login {
		t.Errorf("%d commands are packed", len(batch))
	}
	q.close(ErrStopped)
	if q.waitingForTurn() != 0 || !errors.Is(heavy[1].err, ErrStopped) {
		t.Errorf("node.N5: after the stop %d wait, and one was told %v", q.waitingForTurn(), heavy[1].err)
	}
}
