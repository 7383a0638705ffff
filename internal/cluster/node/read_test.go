package node

import (
	"errors"
	"testing"

	"holdfast/internal/cluster/replica"
	"holdfast/internal/lib/ident"
)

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
