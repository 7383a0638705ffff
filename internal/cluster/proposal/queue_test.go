package proposal

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"holdfast/internal/cluster/admission"
	"holdfast/internal/cluster/nodeerror"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

var errLate = errors.New("timed out")

// newTestQueue returns the queue of a healthy member whose time stands still.
func newTestQueue(maxCount, maxBytes int) *Queue {
	never := func() bool { return false }
	return NewQueue(QueueConfig{
		MaxCount: maxCount, MaxBytes: maxBytes, Corrupt: never, NoSpace: never,
		Now:     func() time.Duration { return 0 },
		Load:    func() admission.Load { return admission.Load{} },
		Limited: func(Limitation, string, *command.Demand) {},
	})
}

func proposalOf(payload string) *Proposal {
	put := command.Command{Kind: command.KindPut, Payload: []byte(payload)}
	return &Proposal{Command: put, done: make(chan struct{}, 1)}
}

func added(t *testing.T, q *Queue, payload string) *Proposal {
	t.Helper()
	p := proposalOf(payload)
	if _, err := q.add(p); err != nil {
		t.Fatal(err)
	}
	return p
}

// TestQueueIsBounded checks that a full queue refuses, by number and by bytes, and that decided
// commands free their space.
func TestQueueIsBounded(t *testing.T) {
	q := newTestQueue(2, 10)
	a := added(t, q, "aaaa")
	b := added(t, q, "bbbb")
	if _, err := q.add(proposalOf("")); !errors.Is(err, nodeerror.ErrTooManyRequests) {
		t.Errorf("a third of two: %v", err)
	}
	if batch := q.Take(nil, 100, 1); len(batch) != 2 || batch[0] != a || batch[1] != b {
		t.Errorf("packed: %v", batch)
	}
	// Packing frees no space, because the commands are still undecided.
	if _, err := q.add(proposalOf("")); !errors.Is(err, nodeerror.ErrTooManyRequests) {
		t.Errorf("while two are undecided: %v", err)
	}
	q.Deliver([]machine.Reply{{Origin: b.Command.Origin, Revision: 7}})
	if reply, err := q.Wait(context.Background(), b); err != nil || reply.Revision != 7 {
		t.Errorf("the reply is %+v, %v", reply, err)
	}
	// A large command is accepted as readily as a small one, because only the bytes already in the
	// queue count.
	large := added(t, q, "a large one")
	q.Take(nil, 100, 1)
	q.Deliver([]machine.Reply{{Origin: a.Command.Origin}})
	if _, err := q.add(proposalOf("")); !errors.Is(err, nodeerror.ErrTooManyRequests) {
		t.Errorf("beside 11 of 10 bytes: %v", err)
	}
	q.Deliver([]machine.Reply{{Origin: large.Command.Origin}})
	added(t, q, "")
}

// TestQueueTakesOneLargeCommand checks that an empty queue accepts any command that
// --max-request-bytes allows.
func TestQueueTakesOneLargeCommand(t *testing.T) {
	q := newTestQueue(2, 10)
	large := added(t, q, "more than ten bytes")
	if _, err := q.add(proposalOf("x")); !errors.Is(err, nodeerror.ErrTooManyRequests) {
		t.Errorf("beside a large one: %v", err)
	}
	q.Take(nil, 100, 1)
	q.Deliver([]machine.Reply{{Origin: large.Command.Origin}})
	added(t, q, "x")
}

// TestQueuePacks checks that a batch takes as many commands as fit, in order, and that a larger
// command is taken alone.
func TestQueuePacks(t *testing.T) {
	q := newTestQueue(100, 1000)
	for _, payload := range []string{"aaa", "bbb", "ccc", "dddddddddddd", "e"} {
		added(t, q, payload)
	}
	var packs []string
	for {
		batch := q.Take(nil, 7, 1)
		if len(batch) == 0 {
			break
		}
		text := ""
		for _, p := range batch {
			text += string(p.Command.Payload[:1])
		}
		packs = append(packs, text)
	}
	if len(packs) != 4 || packs[0] != "ab" || packs[1] != "c" || packs[2] != "d" || packs[3] != "e" {
		t.Errorf("packs: %q", packs)
	}
}

// TestQueueDuties checks that duties and lease renewals are accepted when the queue is full for
// others, and that they go first.
func TestQueueDuties(t *testing.T) {
	q := newTestQueue(2, 10)
	added(t, q, "aaaaa")
	added(t, q, "bbbbb")
	if _, err := q.add(proposalOf("c")); !errors.Is(err, nodeerror.ErrTooManyRequests) {
		t.Errorf("a third of two: %v", err)
	}
	q.c.MaxCount, q.c.MaxBytes = 16, 10*priorityShare
	for range 14 {
		added(t, q, "c")
	}
	if _, err := q.add(proposalOf("c")); !errors.Is(err, nodeerror.ErrTooManyRequests) {
		t.Errorf("one of seventeen: %v", err)
	}
	var pressing []*Proposal
	for _, k := range []command.Kind{command.KindLeaseExpire, command.KindLeaseRenew} {
		p := &Proposal{Command: command.Command{Kind: k}, done: make(chan struct{}, 1)}
		if _, err := q.add(p); err != nil {
			t.Errorf("%v: %v", k, err)
		}
		pressing = append(pressing, p)
	}
	if batch := q.Take(nil, 100, 1); len(batch) != 18 || !slices.Equal(batch[:2], pressing) {
		t.Errorf("packed: %v", batch)
	}
}

// TestQueueFate checks when a bound command waits again, under a new sequence: when a later term
// has begun, or when the leader of its term has refused it. Nothing else has that effect.
func TestQueueFate(t *testing.T) {
	q := newTestQueue(100, 1000)
	p := added(t, q, "p")
	old := p.Command.Origin.Sequence
	q.Take(nil, 100, 5)
	if again := q.RetryBeforeTerm(5) + q.RetryBeforeTerm(4); again != 0 {
		t.Errorf("%d wait again although their term has not ended", again)
	}
	q.Requeue([]uint64{old}, 4)
	q.Requeue([]uint64{old + 1}, 5)
	if n, _ := q.Waiting(); n != 0 {
		t.Errorf("%d wait again for a refusal that is not theirs", n)
	}
	if again := q.RetryBeforeTerm(6); again != 1 || p.Command.Origin.Sequence == old {
		t.Errorf("%d wait again, under sequence %d", again, p.Command.Origin.Sequence)
	}
	if again := q.RetryBeforeTerm(7); again != 0 {
		t.Errorf("%d that wait anyway", again)
	}
	q.Deliver([]machine.Reply{{Origin: command.Origin{Sequence: old}}})
	if q.Pending() != 1 {
		t.Error("a reply to the old sequence was taken for one to the new")
	}
	q.Take(nil, 100, 7)
	q.Requeue([]uint64{p.Command.Origin.Sequence}, 7)
	if n, _ := q.Waiting(); n != 1 {
		t.Errorf("%d wait again after a refusal", n)
	}
}

// TestQueueProposesOnce holds node.N1: a command whose caller has left is not packed, and a packed
// command is not packed again.
func TestQueueProposesOnce(t *testing.T) {
	q := newTestQueue(100, 1000)
	left, stays := added(t, q, "left"), added(t, q, "stays")
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := q.Wait(ctx, left); !errors.Is(err, context.Canceled) {
		t.Errorf("a caller that leaves: %v", err)
	}
	batch := q.Take(nil, 100, 1)
	if len(batch) != 1 || batch[0] != stays {
		t.Fatalf("packed: %v", batch)
	}
	if again := q.Take(nil, 100, 1); len(again) != 0 {
		t.Errorf("packed again: %v", again)
	}
	// If the caller leaves after the packing, the reply is ignored.
	if _, err := q.Wait(ctx, stays); !errors.Is(err, context.Canceled) {
		t.Errorf("a caller that leaves later: %v", err)
	}
	q.Deliver([]machine.Reply{{Origin: stays.Command.Origin}})
	if q.Pending() != 0 {
		t.Errorf("%d are undecided", q.Pending())
	}
}

// TestQueueExpires checks that a command whose deadline has passed is answered and not packed
// later.
func TestQueueExpires(t *testing.T) {
	q := newTestQueue(100, 1000)
	late, young := proposalOf("late"), proposalOf("young")
	late.deadline, young.deadline = time.Second, time.Minute
	for _, p := range []*Proposal{late, young} {
		if _, err := q.add(p); err != nil {
			t.Fatal(err)
		}
	}
	timeout := func(time.Duration) error { return errLate }
	if n := q.Expire(time.Second-1, timeout); n != 0 {
		t.Errorf("%d expired early", n)
	}
	if n := q.Expire(time.Second, timeout); n != 1 {
		t.Errorf("%d expired, not 1", n)
	}
	if _, err := q.Wait(context.Background(), late); !errors.Is(err, errLate) {
		t.Errorf("the answer is %v", err)
	}
	if batch := q.Take(nil, 100, 1); len(batch) != 1 || batch[0] != young {
		t.Errorf("packed: %v", batch)
	}
}

// TestQueueWithoutLeader checks that commands whose callers have left are dropped even if take is
// never called.
func TestQueueWithoutLeader(t *testing.T) {
	q := newTestQueue(100, 1000)
	gone, late := added(t, q, "gone"), proposalOf("late")
	late.deadline = time.Second
	gone.deadline = time.Hour
	if _, err := q.add(late); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := q.Wait(ctx, gone); !errors.Is(err, context.Canceled) {
		t.Errorf("the answer is %v", err)
	}
	q.Expire(time.Minute, func(time.Duration) error { return errLate })
	if count, bytes := q.Waiting(); count != 0 || bytes != 0 {
		t.Errorf("%d commands of %d bytes stay in the queue", count, bytes)
	}
}

// TestQueueCloses holds node.N5: all callers are answered with the first reason, including later
// ones.
func TestQueueCloses(t *testing.T) {
	q := newTestQueue(100, 1000)
	waits, packed := added(t, q, "waits"), added(t, q, "packed")
	q.Take(nil, 1, 1)
	q.Close(nodeerror.ErrStopped)
	q.Close(nodeerror.ErrCorrupt)
	for _, p := range []*Proposal{waits, packed} {
		if _, err := q.Wait(context.Background(), p); !errors.Is(err, nodeerror.ErrStopped) {
			t.Errorf("answered with %v", err)
		}
	}
	if _, err := q.add(proposalOf("x")); !errors.Is(err, nodeerror.ErrStopped) {
		t.Errorf("after the end: %v", err)
	}
	q.Deliver([]machine.Reply{{Origin: packed.Command.Origin}}) // node.N4: acknowledges nothing
	q.Fail([]uint64{waits.Command.Origin.Sequence}, 1, nodeerror.ErrTooManyRequests)
}
