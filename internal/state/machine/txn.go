package machine

import (
	"bytes"
	"cmp"

	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// A transaction runs in three passes. The first evaluates the compares against the state before the first operation,
// including those of nested transactions in the branches taken. That fixes the path through the transaction. The second
// checks every operation on the path against the same state, and the first refusal refuses the whole transaction. The
// third runs the operations in order, and each sees the writes of those before it. In a transaction that writes, none
// of them can fail any more.

// txnCommand checks and plans a whole transaction before it changes anything, then executes it and encodes
// the response.
func (r *executor) txnCommand(t command.Txn) (err error) {
	if err := t.Check(noLimit); err != nil {
		return err
	}
	r.writer.Totals().Txns.Add(1)
	r.body, err = r.runTxn(&t)
	// Release the memory reserved for the answer here. The caller of a command may have given up waiting and would
	// never do it.
	r.held.Release()
	r.held = mvcc.Answer{}
	return err
}

// ReadTxn answers a read-only transaction (see command.Txn.ReadOnly) from a view or any other
// Reader. Reply.Err may be a refusal, the error of the Reader's context or a failure of the store.
// The caller must call Release on the reply after sending it.
func ReadTxn(reader mvcc.Reader, t *command.Txn) (reply Reply) {
	r := executor{reader: reader, wantResponse: true}
	defer func() {
		if err := store.Recovered(recover()); err != nil {
			reply = Reply{Err: err}
		}
		if reply.Err != nil {
			r.held.Release()
		}
	}()
	body, err := r.runTxn(t)
	if err != nil {
		return Reply{Err: err}
	}
	return Reply{Revision: reader.Revision(), Body: body, Gaps: r.gaps, held: r.held}
}

// runTxn evaluates the compares of t, checks all operations of the branches taken, and only then executes them, so that
// a refused transaction changes nothing. It returns the response without its header.
func (r *executor) runTxn(t *command.Txn) ([]byte, error) {
	r.path, r.taken, r.deleting = r.path[:0], 0, nil
	r.evalCompares(t)
	if err := r.check(t); err != nil {
		return nil, err
	}
	r.taken = 0
	return r.appendTxn(nil, t)
}

// evalCompares evaluates the compares of t and of the nested transactions in the branch taken, and appends each outcome
// to r.path, outermost first. As in etcd, all of them see the state before the first operation.
func (r *executor) evalCompares(t *command.Txn) {
	holds := true
	for i := range t.Compares {
		if !r.evalCompare(&t.Compares[i]) {
			holds = false
			break
		}
	}
	r.path = append(r.path, holds)
	branch := t.Failure
	if holds {
		branch = t.Success
	}
	for i := range branch {
		if branch[i].Txn != nil {
			r.evalCompares(branch[i].Txn)
		}
	}
}

// nextBranch returns the branch of the next transaction on the path.
func (r *executor) nextBranch(t *command.Txn) (branch []command.Op, succeeded bool) {
	succeeded = r.path[r.taken]
	r.taken++
	if succeeded {
		return t.Success, true
	}
	return t.Failure, false
}

// evalCompare evaluates one compare, which every key of the interval must satisfy. An interval without
// keys is treated as one key whose numbers are all 0, and satisfies no compare of values.
func (r *executor) evalCompare(c *command.Compare) bool {
	found, holds := false, true
	if c.Interval.Shape == command.Point {
		row, exists := r.reader.Get(c.Interval.Start)
		if exists {
			found, holds = true, satisfies(c, row)
		}
	} else {
		each := r.reader.EachHead
		if c.Target == command.CompareValue {
			each = r.reader.Each
		}
		each(c.Interval, func(row mvcc.Row) bool {
			found, holds = true, satisfies(c, row)
			return holds
		})
	}
	switch {
	case found:
		return holds
	case c.Target == command.CompareValue:
		return false
	}
	return satisfies(c, mvcc.Row{})
}

// satisfies compares one key. With an unknown target every key counts as equal, and with an unknown
// result the compare is true, as in etcd.
func satisfies(c *command.Compare, row mvcc.Row) bool {
	order := 0
	switch c.Target {
	case command.CompareVersion:
		order = cmp.Compare(row.Version, c.Number)
	case command.CompareCreate:
		order = cmp.Compare(int64(row.Create), c.Number)
	case command.CompareMod:
		order = cmp.Compare(int64(row.Mod), c.Number)
	case command.CompareValue:
		order = bytes.Compare(row.Value(), c.Value)
	case command.CompareLease:
		order = cmp.Compare(int64(row.Lease), c.Number)
	}
	switch c.Result {
	case command.Equal:
		return order == 0
	case command.Greater:
		return order > 0
	case command.Less:
		return order < 0
	case command.NotEqual:
		return order != 0
	}
	return true
}

// check returns the error of the first operation that would fail in the branch that t takes, or nil. It executes
// nothing.
func (r *executor) check(t *command.Txn) error {
	branch, _ := r.nextBranch(t)
	for i := range branch {
		if err := r.checkOp(&branch[i]); err != nil {
			return err
		}
	}
	return nil
}

// checkOp returns the error with which an operation would fail, without executing it.
func (r *executor) checkOp(o *command.Op) error {
	switch {
	case o.Range != nil:
		// Unlike outside a transaction, a negative revision does not mean the latest one.
		switch rev := o.Range.Revision; {
		case rev == 0:
		case rev > r.reader.Revision():
			return mvcc.ErrFutureRevision
		case rev < r.reader.Compacted():
			return mvcc.ErrCompacted
		}
	case o.Put != nil:
		if err := r.checkPut(o.Put); err != nil {
			return err
		}
		// An earlier deletion without upper bound may cover the key of this put. The value or lease
		// that the put wants to keep is gone by then.
		if (o.Put.IgnoreValue || o.Put.IgnoreLease) && r.deleting != nil && bytes.Compare(o.Put.Key, r.deleting) >= 0 {
			return command.ErrKeyNotFound
		}
	case o.Delete != nil:
		if i := o.Delete.Interval; i.Shape == command.From && (r.deleting == nil || bytes.Compare(i.Start, r.deleting) < 0) {
			r.deleting = i.Start
		}
	case o.Txn != nil:
		return r.check(o.Txn)
	}
	return nil
}
