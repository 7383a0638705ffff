package machine

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/testkit/cputime"
)

// nest returns a transaction of the given depth, in which each level has width operations. The
// innermost operations put one key each.
func nest(width, depth int, next *int) *command.Txn {
	t := &command.Txn{}
	for range width {
		if depth == 1 {
			t.Success = append(t.Success, command.Op{Put: put(fmt.Sprintf("p%x", *next), "")})
			*next++
		} else {
			t.Success = append(t.Success, command.Op{Txn: nest(width, depth-1, next)})
		}
	}
	return t
}

// TestPutAndDeleteManyKeys tests that a transaction which deletes the keys it has put takes time
// proportional to their number, even if they are more than a batch keeps in memory.
func TestPutAndDeleteManyKeys(t *testing.T) {
	r := createHarness(t, vfs.NewMem(), mvcc.Options{PendingRows: 500}, Options{})
	defer r.close(false)
	n := 0
	txn := &command.Txn{Success: []command.Op{
		{Txn: nest(28, 3, &n)},
		{Txn: &command.Txn{Success: []command.Op{{Delete: &command.DeleteRange{Interval: span("p", "q")}}}}},
	}}
	if err := txn.Check(128); err != nil {
		t.Fatal(err)
	}
	entry := r.pack(txn)
	if took := cputime.Of(func() { r.apply(entry) }); took > 10*time.Second { // it takes 0.2 s; quadratic time would be a minute
		t.Errorf("%d keys take %v", n, took)
	}
	if left := r.kv.Counts().LiveKeys; left != 0 {
		t.Errorf("%d keys are left", left)
	}
}

// TestAnswersAreBounded tests that no response is larger than the budget for all responses. A
// read-only transaction is refused. A command that writes is still executed, but gets an error
// instead of the response.
func TestAnswersAreBounded(t *testing.T) {
	const budget = 1 << 20
	r := createHarness(t, vfs.NewMem(), mvcc.Options{Budgets: mvcc.NewBudgets(budget)}, Options{})
	defer r.close(false)
	fill := func(keys int) {
		for i := range keys {
			r.do(put(fmt.Sprintf("k%02d", i), string(make([]byte, 64<<10))))
		}
	}
	ranges := func(n int) (ops []command.Op) {
		for range n {
			ops = append(ops, command.Op{Range: &command.Range{Interval: span("k", "l")}})
		}
		return ops
	}
	fill(12)
	view, err := r.kv.View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	for n, large := range map[int]bool{1: false, 2: true, 120: true} {
		reply := ReadTxn(view.Reader(context.Background()), &command.Txn{Success: []command.Op{{Txn: &command.Txn{Success: ranges(n)}}}})
		if len(reply.Body) > budget || errors.Is(reply.Err, mvcc.ErrAnswerTooLarge) != large {
			t.Errorf("%d ranges: %d bytes, %v", n, len(reply.Body), reply.Err)
		}
		reply.Release()
	}
	fill(20) // a single range is now larger than a response may be
	for name, c := range map[string]any{
		"many ranges": &command.Txn{Success: append(ranges(2), command.Op{Put: put("done", "many ranges")})},
		"one range":   &command.Txn{Success: append(ranges(1), command.Op{Put: put("done", "one range")})},
		"a deletion":  &command.DeleteRange{Interval: span("k", "l"), PrevKV: true},
	} {
		fill(20)
		reply := r.do(c)
		if !errors.Is(reply.Err, mvcc.ErrAnswerTooLarge) || len(reply.Body) > 0 {
			t.Errorf("%s: %d bytes, %v", name, len(reply.Body), reply.Err)
		}
		if name == "a deletion" {
			if n := r.kv.Counts().LiveKeys; n > 1 {
				t.Errorf("%d keys are left", n)
			}
			continue
		}
		view, err := r.kv.View()
		if err != nil {
			t.Fatal(err)
		}
		if row, ok := view.Reader(context.Background()).Get([]byte("done")); !ok || string(row.Value()) != name {
			t.Errorf("%s: it was not done: %v", name, ok)
		}
		view.Close()
	}
	if reply := r.do(put("k", "small")); reply.Err != nil {
		t.Errorf("what comes after it: %v", reply.Err)
	}
}
