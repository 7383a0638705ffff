package proposal

import (
	"context"
	"errors"
	"testing"
	"time"

	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// windowFiller is the payload of a write that fills the window of its lane.
var windowFiller = make([]byte, 5<<20)

func addCostly(q *Queue, connection uint64, caller Caller) (*Proposal, error) {
	p := proposalOf("")
	p.Command.Payload, p.Command.Demand = windowFiller, &command.Demand{Connection: connection}
	p.caller, p.deadline = caller, 7*time.Second
	_, err := q.add(p)
	return p, err
}

func takeAdmitted(q *Queue) []*Proposal {
	q.Admit()
	return q.Take(nil, 1<<30, 1)
}

// A write in the log counts as backlog although its caller has left. The next write gets its whole timeout in the log.
func TestAbandonedWriteStaysBacklog(t *testing.T) {
	q := newTestQueue(10, 1<<30)
	first, _ := addCostly(q, 1, nil)
	second, _ := addCostly(q, 1, nil)
	takeAdmitted(q)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := q.Wait(ctx, first); !errors.Is(err, context.Canceled) || len(takeAdmitted(q)) != 0 {
		t.Fatalf("the second write has entered the log, or the caller got %v", err)
	}
	q.c.Now = func() time.Duration { return 6 * time.Second }
	q.Deliver([]machine.Reply{{Origin: first.Command.Origin}})
	if batch := takeAdmitted(q); len(batch) != 1 || second.deadline != 13*time.Second {
		t.Errorf("%d writes are packed, with the deadline %v", len(batch), second.deadline)
	}
}

// A full queue refuses the heaviest connection, and takes the commands of others in place of its newest writes.
func TestHeaviestIsRefusedFirst(t *testing.T) {
	q := newTestQueue(5, 1<<30)
	var heavy [5]told
	for i := range heavy {
		_, _ = addCostly(q, 1, &heavy[i])
	}
	if _, err := addCostly(q, 1, new(told)); !errors.Is(err, nodeerror.ErrTooManyRequests) {
		t.Errorf("the heavy connection: %v", err)
	}
	if _, err := addCostly(q, 2, new(told)); err != nil {
		t.Errorf("a light connection: %v", err)
	}
	login := added(t, q, "it needs no turn")
	for i, c := range heavy {
		if errors.Is(c.err, nodeerror.ErrTooManyRequests) != (i >= 3) {
			t.Errorf("write %d of the heavy connection: %v", i, c.err)
		}
	}
	if batch := takeAdmitted(q); len(batch) != 2 || batch[1] != login {
		t.Errorf("%d commands are packed", len(batch))
	}
	q.Close(nodeerror.ErrStopped)
	if q.WaitingForTurn() != 0 || !errors.Is(heavy[1].err, nodeerror.ErrStopped) {
		t.Errorf("node.N5: after the stop %d wait, and one was told %v", q.WaitingForTurn(), heavy[1].err)
	}
}
