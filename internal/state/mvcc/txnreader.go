package mvcc

import (
	"cmp"
	"context"
	"errors"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// The budget limits the memory of all large answers together. An answer with Rows needs none of it, because its rows
// are read only while they are sent.

// ReadMany calls read with a Reader, for a caller that joins several answers into one response, as
// a transaction does. Once the response is large, answers in key order have Rows. The bytes that
// read copies from other answers, and announces with Fits, stay reserved until release is called.
//
// A reader must not wait while it holds a reservation, or two readers could deadlock (mvcc.V6). So if the budget runs
// short midway (ErrLarge), ReadMany returns what it holds, waits for the whole budget, and calls read again.
func (v *View) ReadMany(ctx context.Context, read func(Reader) error) (release func(), err error) {
	shared := v.store.budget
	r := &txnReader{viewReader: viewReader{v, ctx}, budget: shared, response: reservation{budget: shared}}
	if err = r.run(read); errors.Is(err, ErrLarge) {
		r.response.release()
		if err = r.response.wait(ctx, shared.total); err == nil {
			r.budget, r.size = newBudget(shared.total), 0
			err = r.run(read)
			r.response.keep(int64(r.size))
		}
	}
	if err != nil {
		r.response.release()
		return nil, err
	}
	return r.response.release, nil
}

// TxnUnreservedBytes is the size up to which a joined response needs no reservation. Answers in key
// order alone stay below it, so they never wait.
const TxnUnreservedBytes = 3 * unreservedBytes

type txnReader struct {
	viewReader
	budget   *budget // for each answer: that of the store, or a private one while all of that is held
	response reservation
	size     int // of the response so far, without Rows
	lookups  lookups
}

// run calls read, and closes the iterator that it may have opened.
func (r *txnReader) run(read func(Reader) error) (err error) {
	defer func() { err = cmp.Or(err, r.lookups.close()) }()
	return read(r)
}

// lookups is the iterator that a transaction's reads of single keys share. It keeps its tables open from one to the next.
type lookups struct {
	scan *scan // nil until a key is not in the row cache
}

// readPoint is Store.readPoint for v, which must be the same in each call.
func (l *lookups) readPoint(v *View, r *command.Range, rev ident.Revision) (a Answer, large bool, err error) {
	if l.scan == nil {
		it, err := v.open(allKeys)
		if err != nil {
			return Answer{}, false, err
		}
		l.scan = &scan{it: storeCursor{it}}
	}
	return v.store.readPoint(r, l.scan, rev, v.revision)
}

func (l *lookups) close() error {
	if l.scan == nil {
		return nil
	}
	it := l.scan.it
	l.scan = nil
	return closeVersions(it)
}

// Range reads one range of a read-only transaction. An answer in key order is only measured, to be read while it is
// sent, once it or the response is large. Any other fails with ErrLarge rather than wait for memory while the response
// holds some, which could deadlock.
func (r *txnReader) Range(q command.Range) (Answer, error) {
	r.view.store.totals.Ranges.Add(1)
	how := r.budget.waiting()
	switch {
	case inKeyOrder(&q) && r.size > unreservedBytes:
		how = readOptions{rowsOf: r.view}
	case inKeyOrder(&q):
		return r.view.buildOrMeasure(r.ctx, q, readOptions{budget: r.budget, lookups: &r.lookups})
	case r.budget == r.response.budget && r.response.held.Load() > 0:
		how.await = nil
	}
	return r.view.answer(r.ctx, q, how)
}

// Fits reserves memory for a response that has grown to n bytes. The errors are ErrAnswerTooLarge and ErrLarge.
func (r *txnReader) Fits(n int) error {
	r.size = n
	if err := r.budget.fits(int64(n)); err != nil || n <= TxnUnreservedBytes || r.budget != r.response.budget {
		return err
	}
	if !r.response.try(int64(n)-r.response.held.Load(), r.budget.total) {
		return ErrLarge
	}
	return nil
}
