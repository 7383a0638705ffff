package mvcc

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// A large answer is not built in memory. It is measured first, and its rows (encoded KeyValues) are read while they are
// sent. It then needs nothing of the budget, the memory limit that all large answers share. A slot is a place in the
// semaphore that limits how many large reads run at a time.

// Rows are the rows of an answer in key order that have been measured and not read. Read encodes them from the view as
// the kvs fields of a RangeResponse. Between two calls, Rows hold no iterator and no value, only the next key. The view
// must stay open until the last call. One goroutine uses them.
type Rows struct {
	ctx  context.Context
	view *View
	r    command.Range // its interval has shrunk to the keys that are left
	rev  ident.Revision
	size int
	left int // bytes that Read has not returned
	done int // bytes of the next row's field that Read has returned
}

// Len returns the number of bytes that all calls of Read return together. It is 0 for nil.
func (x *Rows) Len() int {
	if x == nil {
		return 0
	}
	return x.size
}

// inKeyOrder reports whether the answer to r has rows, in ascending or descending order of keys.
func inKeyOrder(r *command.Range) bool { return r.Target == command.TargetKey && !r.CountOnly }

// ErrLarge is the answer of TryRange for a range that should be read with View.Measure.
var ErrLarge = errors.New("the answer is too large to be built now")

// TryRange is Range for a caller that can also send Rows. An answer in key order never waits for the budget: it is
// built if it is small, or if it is of modest size and most of the budget is free. Otherwise the error is ErrLarge.
func (s *Store) TryRange(ctx context.Context, r command.Range) (Answer, error) {
	if inKeyOrder(&r) {
		return s.answer(ctx, r, s.budget.streaming())
	}
	return s.Range(ctx, r)
}

// Measure returns an answer with Rows for a range for which TryRange has returned ErrLarge. It needs
// no budget. The Rows end with the error of ctx. The errors are those of Range.
func (v *View) Measure(ctx context.Context, r command.Range) (Answer, error) {
	return v.measure(ctx, r, nil)
}

// measure returns an answer to r whose size is known, and whose KeyValues (Rows) are read only while it is sent. c is
// set for a chunk of a stream. It waits for its turn among the large reads before it reads anything; otherwise each
// waiting read would hold a block of the store in memory.
func (v *View) measure(ctx context.Context, r command.Range, c *chunk) (Answer, error) {
	throttle := &scanThrottle{slots: v.store.scanSlots}
	if err := throttle.acquire(ctx); err != nil {
		return Answer{}, err
	}
	defer throttle.release()
	return v.answer(ctx, r, readOptions{rowsOf: v, throttle: throttle, chunk: c})
}

// buildOrMeasure answers a range in key order. The answer has Rows if there is no room to build it.
func (v *View) buildOrMeasure(ctx context.Context, r command.Range, how readOptions) (Answer, error) {
	if a, err := v.answer(ctx, r, how); !errors.Is(err, ErrLarge) {
		return a, err
	}
	return v.measure(ctx, r, how.chunk)
}

// Read fills p with the next bytes of the encoded kvs fields, through a new iterator for each call. A KeyValue may be
// cut anywhere. The errors are io.EOF, ErrClosed, the error of the context, or a failure of the store.
func (x *Rows) Read(p []byte) (n int, err error) {
	switch {
	case x.left == 0:
		return 0, io.EOF
	case x.ctx.Err() != nil || len(p) == 0:
		return 0, x.ctx.Err()
	}
	it, err := x.view.open(x.r.Interval)
	if err != nil {
		return 0, err
	}
	// One call is short unless filters skip many keys. So it does not queue for a slot at first.
	throttle := &scanThrottle{slots: x.view.store.scanSlots, free: slotSteps}
	defer throttle.release()
	q := x.view.store.newQuery(x.ctx, x.r, x.view.store.newScan(it, x.r.Interval, x.rev), readOptions{throttle: throttle})
	q.backward = x.r.Order == command.OrderDescend
	n, err = x.fill(q, p[:min(len(p), x.left)])
	return n, cmp.Or(err, closeVersions(it))
}

// fill fills all of p with kvs fields from the scan of q, leaving out the x.done bytes of the first that earlier calls
// have returned. It moves the interval to the key at which the next call begins. The fields must add up to the size
// measured before.
func (x *Rows) fill(q *query, p []byte) (n int, err error) {
	for ok := q.first(); ok; ok = q.next() {
		row, err := q.projectedRow()
		if err == nil {
			row, err = unpacked(row, &q.scan.plain)
		}
		if err != nil {
			return 0, err
		}
		var room [1 + binary.MaxVarintLen64]byte
		head := binary.AppendUvarint(append(room[:0], tagKvs), uint64(len(row)))
		taken := copy(p[n:], head[min(x.done, len(head)):])
		taken += copy(p[n+taken:], row[min(max(x.done-len(head), 0), len(row)):])
		n, x.left, x.done = n+taken, x.left-taken, x.done+taken
		switch whole := x.done == len(head)+len(row); {
		case whole && x.left == 0:
			return n, nil
		case whole:
			x.done = 0
		case x.left == 0:
			return 0, corrupt("the row of %q is longer than it was measured", UserKey(q.scan.prefix))
		default:
			x.resumeAt(UserKey(q.scan.prefix))
			return n, nil
		}
	}
	return 0, cmp.Or(q.scan.err(), corrupt("the rows of an answer are %d bytes shorter than they were measured", x.left))
}

// resumeAt shrinks the interval so that the next scan begins with key, in either direction.
func (x *Rows) resumeAt(key []byte) {
	iv := &x.r.Interval
	key = append(make([]byte, 0, len(key)+1), key...)
	switch {
	case iv.Shape == command.Point:
	case x.r.Order == command.OrderDescend:
		iv.Shape, iv.End = command.Span, append(key, 0)
	default:
		iv.Start = key
	}
}
