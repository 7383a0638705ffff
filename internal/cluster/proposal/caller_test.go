package proposal

import (
	"context"
	"errors"
	"testing"
	"time"

	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// told is a Caller that records its calls.
type told struct {
	times int
	reply machine.Reply
	err   error
	left  bool
}

func (c *told) OnResult(reply machine.Reply, err error, _ bool) {
	c.times++
	c.reply, c.err = reply, err
}
func (c *told) Canceled() bool { return c.left }

func (c *told) propose(t *testing.T, q *Queue) *Proposal {
	t.Helper()
	p := q.pool.Get().(*Proposal)
	p.Command, p.caller, p.deadline = command.Command{Kind: command.KindPut, Payload: []byte("x")}, c, time.Second
	if _, err := q.add(p); err != nil {
		t.Fatal(err)
	}
	return p
}

// TestCallerIsTold checks that a Caller is called exactly once, whatever the fate of its command.
func TestCallerIsTold(t *testing.T) {
	never := func(time.Duration) error { return errLate }
	for name, c := range map[string]struct {
		decide func(q *Queue, p *Proposal)
		err    error
	}{
		"applied": {func(q *Queue, p *Proposal) {
			q.Deliver([]machine.Reply{{Origin: p.Command.Origin, Revision: 7}})
		}, nil},
		"late": {func(q *Queue, p *Proposal) { q.Expire(time.Minute, never) }, errLate},
		"refused": {func(q *Queue, p *Proposal) {
			q.Fail([]uint64{p.Command.Origin.Sequence}, 1, nodeerror.ErrTooManyRequests)
		}, nodeerror.ErrTooManyRequests},
		"stopping": {func(q *Queue, p *Proposal) { q.Close(nodeerror.ErrStopped) }, nodeerror.ErrStopped},
		"in quarantine": {func(q *Queue, p *Proposal) {
			q.c.Corrupt = func() bool { return true }
			q.Deliver([]machine.Reply{{Origin: p.Command.Origin, Revision: 7}})
		}, nodeerror.ErrCorrupt},
	} {
		q := newTestQueue(10, 1000)
		caller := &told{}
		p := caller.propose(t, q)
		q.Take(nil, 100, 1)
		c.decide(q, p)
		q.Close(nodeerror.ErrStopped)
		if caller.times != 1 || !errors.Is(caller.err, c.err) || (c.err == nil) != (caller.reply.Revision == 7) {
			t.Errorf("%s: told %d times: %+v, %v", name, caller.times, caller.reply, caller.err)
		}
	}
}

// TestCallerHasLeft holds node.N1: the command of a Caller that has left is not proposed, and not
// proposed again after its term has ended.
func TestCallerHasLeft(t *testing.T) {
	for _, proposed := range []bool{false, true} {
		q := newTestQueue(10, 1000)
		caller, other := &told{}, &told{}
		caller.propose(t, q)
		if proposed {
			if batch := q.Take(nil, 100, 1); len(batch) != 1 {
				t.Fatalf("packed: %v", batch)
			}
			q.RetryBeforeTerm(ident.Term(2))
		}
		caller.left = true
		stays := other.propose(t, q)
		if batch := q.Take(nil, 100, 2); len(batch) != 1 || batch[0] != stays {
			t.Errorf("packed although its caller has left, proposed before: %v: %v", proposed, batch)
		}
		if caller.times != 1 || !errors.Is(caller.err, context.Canceled) || q.Pending() != 1 {
			t.Errorf("told %d times: %v; %d are undecided", caller.times, caller.err, q.Pending())
		}
	}
}
