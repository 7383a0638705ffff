package node

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

func proposalOf(payload string) *proposal {
	return &proposal{command: command.Command{Kind: command.KindPut, Payload: []byte(payload)}, done: make(chan struct{}, 1)}
}

func added(t *testing.T, q *proposalQueue, payload string) *proposal {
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
	q := newProposalQueue(2, 10)
	a := added(t, q, "aaaa")
	b := added(t, q, "bbbb")
	if _, err := q.add(proposalOf("")); !errors.Is(err, ErrTooManyRequests) {
		t.Errorf("a third of two: %v", err)
	}
	if batch := q.take(nil, 100, 1); len(batch) != 2 || batch[0] != a || batch[1] != b {
		t.Errorf("packed: %v", batch)
	}
	// Packing frees no space, because the commands are still undecided.
	if _, err := q.add(proposalOf("")); !errors.Is(err, ErrTooManyRequests) {
		t.Errorf("while two are undecided: %v", err)
	}
	q.deliver([]machine.Reply{{Origin: b.command.Origin, Revision: 7}})
	if reply, err := q.wait(context.Background(), b); err != nil || reply.Revision != 7 {
		t.Errorf("the reply is %+v, %v", reply, err)
	}
	// A large command is accepted as readily as a small one, because only the bytes already in the
	// queue count.
	large := added(t, q, "a large one")
	q.take(nil, 100, 1)
	q.deliver([]machine.Reply{{Origin: a.command.Origin}})
	if _, err := q.add(proposalOf("")); !errors.Is(err, ErrTooManyRequests) {
		t.Errorf("beside 11 of 10 bytes: %v", err)
	}
	q.deliver([]machine.Reply{{Origin: large.command.Origin}})
	added(t, q, "")
}

// TestQueueTakesOneLargeCommand checks that an empty queue accepts any command that
// --max-request-bytes allows.
func TestQueueTakesOneLargeCommand(t *testing.T) {
	q := newProposalQueue(2, 10)
	large := added(t, q, "more than ten bytes")
	if _, err := q.add(proposalOf("x")); !errors.Is(err, ErrTooManyRequests) {
		t.Errorf("beside a large one: %v", err)
	}
	q.take(nil, 100, 1)
	q.deliver([]machine.Reply{{Origin: large.command.Origin}})
	added(t, q, "x")
}

// TestQueuePacks checks that a batch takes as many commands as fit, in order, and that a larger
// command is taken alone.
func TestQueuePacks(t *testing.T) {
	q := newProposalQueue(100, 1000)
	for _, payload := range []string{"aaa", "bbb", "ccc", "dddddddddddd", "e"} {
		added(t, q, payload)
	}
	var packs []string
	for {
		batch := q.take(nil, 7, 1)
		if len(batch) == 0 {
			break
		}
		text := ""
		for _, p := range batch {
			text += string(p.command.Payload[:1])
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
	q := newProposalQueue(2, 10)
	added(t, q, "aaaaa")
	added(t, q, "bbbbb")
	if _, err := q.add(proposalOf("c")); !errors.Is(err, ErrTooManyRequests) {
		t.Errorf("a third of two: %v", err)
	}
	q.maxCount, q.maxBytes = 16, 10*priorityShare
	for range 14 {
		added(t, q, "c")
	}
	if _, err := q.add(proposalOf("c")); !errors.Is(err, ErrTooManyRequests) {
		t.Errorf("one of seventeen: %v", err)
	}
	var pressing []*proposal
	for _, k := range []command.Kind{command.KindLeaseExpire, command.KindLeaseRenew} {
		p := &proposal{command: command.Command{Kind: k}, done: make(chan struct{}, 1)}
		if _, err := q.add(p); err != nil {
			t.Errorf("%v: %v", k, err)
		}
		pressing = append(pressing, p)
	}
	if batch := q.take(nil, 100, 1); len(batch) != 18 || !slices.Equal(batch[:2], pressing) {
		t.Errorf("packed: %v", batch)
	}
}

// TestQueueFate checks when a bound command waits again, under a new sequence: when a later term
// has begun, or when the leader of its term has refused it. Nothing else has that effect.
func TestQueueFate(t *testing.T) {
	q := newProposalQueue(100, 1000)
	p := added(t, q, "p")
	old := p.command.Origin.Sequence
	q.take(nil, 100, 5)
	if again := q.retryBeforeTerm(5) + q.retryBeforeTerm(4); again != 0 {
		t.Errorf("%d wait again although their term has not ended", again)
	}
	q.requeue([]uint64{old}, 4)
	q.requeue([]uint64{old + 1}, 5)
	if n, _ := q.waiting(); n != 0 {
		t.Errorf("%d wait again for a refusal that is not theirs", n)
	}
	if again := q.retryBeforeTerm(6); again != 1 || p.command.Origin.Sequence == old {
		t.Errorf("%d wait again, under sequence %d", again, p.command.Origin.Sequence)
	}
	if again := q.retryBeforeTerm(7); again != 0 {
		t.Errorf("%d that wait anyway", again)
	}
	q.deliver([]machine.Reply{{Origin: command.Origin{Sequence: old}}})
	if q.pending() != 1 {
		t.Error("a reply to the old sequence was taken for one to the new")
	}
	q.take(nil, 100, 7)
	q.requeue([]uint64{p.command.Origin.Sequence}, 7)
	if n, _ := q.waiting(); n != 1 {
		t.Errorf("%d wait again after a refusal", n)
	}
}

// TestReadsOfAnotherLife holds node.N7. Two lives of a member use different contexts, so a late
// answer to one is not taken for an answer to the other.
func TestReadsOfAnotherLife(t *testing.T) {
	var contexts []uint64
	for _, boot := range []uint64{1 << 40, 1 << 50} {
		r := new(reads)
		r.init(boot)
		r.join()
		r.request(0, r.index)
		contexts = append(contexts, r.asked...)
	}
	if len(contexts) != 2 || contexts[0] == contexts[1] {
		t.Errorf("asked with %v", contexts)
	}
}

// TestQueueProposesOnce holds node.N1: a command whose caller has left is not packed, and a packed
// command is not packed again.
func TestQueueProposesOnce(t *testing.T) {
	q := newProposalQueue(100, 1000)
	left, stays := added(t, q, "left"), added(t, q, "stays")
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := q.wait(ctx, left); !errors.Is(err, context.Canceled) {
		t.Errorf("a caller that leaves: %v", err)
	}
	batch := q.take(nil, 100, 1)
	if len(batch) != 1 || batch[0] != stays {
		t.Fatalf("packed: %v", batch)
	}
	if again := q.take(nil, 100, 1); len(again) != 0 {
		t.Errorf("packed again: %v", again)
	}
	// If the caller leaves after the packing, the reply is ignored.
	if _, err := q.wait(ctx, stays); !errors.Is(err, context.Canceled) {
		t.Errorf("a caller that leaves later: %v", err)
	}
	q.deliver([]machine.Reply{{Origin: stays.command.Origin}})
	if q.pending() != 0 {
		t.Errorf("%d are undecided", q.pending())
	}
}

// TestQueueExpires checks that a command whose deadline has passed is answered and not packed
// later.
func TestQueueExpires(t *testing.T) {
	q := newProposalQueue(100, 1000)
	late, young := proposalOf("late"), proposalOf("young")
	late.deadline, young.deadline = time.Second, time.Minute
	for _, p := range []*proposal{late, young} {
		if _, err := q.add(p); err != nil {
			t.Fatal(err)
		}
	}
	timeout := func(time.Duration) error { return ErrTimeout }
	if n := q.expire(time.Second-1, timeout); n != 0 {
		t.Errorf("%d expired early", n)
	}
	if n := q.expire(time.Second, timeout); n != 1 {
		t.Errorf("%d expired, not 1", n)
	}
	if _, err := q.wait(context.Background(), late); !errors.Is(err, ErrTimeout) {
		t.Errorf("the answer is %v", err)
	}
	if batch := q.take(nil, 100, 1); len(batch) != 1 || batch[0] != young {
		t.Errorf("packed: %v", batch)
	}
}

// TestQueueWithoutLeader checks that commands whose callers have left are dropped even if take is
// never called.
func TestQueueWithoutLeader(t *testing.T) {
	q := newProposalQueue(100, 1000)
	gone, late := added(t, q, "gone"), proposalOf("late")
	late.deadline = time.Second
	gone.deadline = time.Hour
	if _, err := q.add(late); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := q.wait(ctx, gone); !errors.Is(err, context.Canceled) {
		t.Errorf("the answer is %v", err)
	}
	q.expire(time.Minute, func(time.Duration) error { return ErrTimeout })
	if count, bytes := q.waiting(); count != 0 || bytes != 0 {
		t.Errorf("%d commands of %d bytes stay in the queue", count, bytes)
	}
}

// TestQueueCloses holds node.N5: all callers are answered with the first reason, including later
// ones.
func TestQueueCloses(t *testing.T) {
	q := newProposalQueue(100, 1000)
	waits, packed := added(t, q, "waits"), added(t, q, "packed")
	q.take(nil, 1, 1)
	q.close(ErrStopped)
	q.close(ErrCorrupt)
	for _, p := range []*proposal{waits, packed} {
		if _, err := q.wait(context.Background(), p); !errors.Is(err, ErrStopped) {
			t.Errorf("answered with %v", err)
		}
	}
	if _, err := q.add(proposalOf("x")); !errors.Is(err, ErrStopped) {
		t.Errorf("after the end: %v", err)
	}
	q.deliver([]machine.Reply{{Origin: packed.command.Origin}}) // node.N4: acknowledges nothing
	q.fail([]uint64{waits.command.Origin.Sequence}, 1, ErrTooManyRequests)
}

// reads records the contexts of read index requests.
type reads struct {
	readQueue
	asked []uint64
}

func newReads() *reads {
	r := new(reads)
	r.init(0)
	return r
}

func (r *reads) index(context uint64) { r.asked = append(r.asked, context) }

func released(b *readBatch) bool {
	select {
	case <-b.done:
		return true
	default:
		return false
	}
}

// TestReadsShareAnAttempt checks that reads that begin while an attempt is under way wait for the
// next one.
func TestReadsShareAnAttempt(t *testing.T) {
	r := newReads()
	a, first, _ := r.join()
	b, second, _ := r.join()
	if a != b || !first || second {
		t.Errorf("two that ask together: %v, %v, %v", a == b, first, second)
	}
	r.request(0, r.index)
	c, _, _ := r.join()
	if c == a {
		t.Error("who asks later is served by an index that was asked for before")
	}
	r.request(0, r.index)
	r.request(0, r.index)
	if len(r.asked) != 2 {
		t.Errorf("asked for %v", r.asked)
	}
	r.setIndex(replica.Read{Context: r.asked[0], Index: 10})
	r.release(9)
	if released(a) {
		t.Error("released before its index is applied")
	}
	r.release(10)
	if !released(a) || released(c) {
		t.Errorf("released: %v, %v", released(a), released(c))
	}
}

// TestReadsAskAgain checks that a new attempt with a new context follows one that had no answer,
// and that an answer serves only the reads that began before its attempt (I7).
func TestReadsAskAgain(t *testing.T) {
	r := newReads()
	a, _, _ := r.join()
	r.request(0, r.index)
	r.retry(readRetry-1, readRetry, r.index)
	if len(r.asked) != 1 {
		t.Fatalf("asked again too early: %v", r.asked)
	}
	r.retry(readRetry, readRetry, r.index)
	if len(r.asked) != 2 || r.asked[0] == r.asked[1] {
		t.Fatalf("asked for %v", r.asked)
	}
	later, _, _ := r.join()
	r.request(readRetry, r.index)
	for _, step := range []struct {
		context  uint64
		a, later bool
	}{{r.asked[0] - 1, false, false}, {r.asked[2] + 1, false, false}, {r.asked[0], true, false}, {r.asked[1], true, false}, {r.asked[2], true, true}} {
		r.setIndex(replica.Read{Context: step.context, Index: 1})
		if r.release(ident.Index(1)); released(a) != step.a || released(later) != step.later {
			t.Errorf("after the answer %d to %v, released: %v, %v", step.context, r.asked, released(a), released(later))
		}
	}
}

// A read whose attempt is lost does not wait for a retry, which newer reads would put off again and again.
func TestReadsAfterALostAttempt(t *testing.T) {
	r := newReads()
	lost, _, _ := r.join()
	r.request(0, r.index)
	later, _, _ := r.join()
	r.request(0, r.index)
	last, _, _ := r.join()
	r.setIndex(replica.Read{Context: r.asked[1], Index: 10})
	r.request(0, r.index)
	r.setIndex(replica.Read{Context: r.asked[0], Index: 5}) // late, and ignored
	if r.release(9); released(lost) {
		t.Error("released before the index of the later attempt is applied")
	}
	if r.release(10); !released(lost) || !released(later) || released(last) {
		t.Errorf("released: %v, %v, %v", released(lost), released(later), released(last))
	}
	if open := r.retry(readRetry, readRetry, r.index); open != 1 {
		t.Errorf("%d attempts were under way, not 1", open)
	}
}

// TestReadsClose holds node.N5 for reads in every state.
func TestReadsClose(t *testing.T) {
	r := newReads()
	indexed, _, _ := r.join()
	r.request(0, r.index)
	r.setIndex(replica.Read{Context: r.asked[0], Index: 5})
	asked, _, _ := r.join()
	r.request(0, r.index)
	waits, _, _ := r.join()
	r.close(ErrStopped)
	r.close(ErrCorrupt)
	for name, b := range map[string]*readBatch{"indexed": indexed, "asked": asked, "waits": waits} {
		if !released(b) || !errors.Is(b.err, ErrStopped) {
			t.Errorf("%s: %v, %v", name, released(b), b.err)
		}
	}
	if _, _, err := r.join(); !errors.Is(err, ErrStopped) {
		t.Errorf("after the end: %v", err)
	}
}
