package keyspace

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// stepChanges and stepBytes limit one transaction of a load. It then fits the default limits of Holdfast and etcd.
	stepChanges = nestedOps * nestedOps
	stepBytes   = 1 << 20
)

// errConflict means that a step was not written, because somebody has written one of its keys since the read.
var errConflict = errors.New("somebody else changed the keys meanwhile")

// steps divides the changes into transactions. Each has a range of keys of its own.
//
// A value above stepBytes has its own step. These come first, and the largest first: if the cluster refuses one, then
// nothing has changed yet.
func (p *loadPlan) steps() (steps [][]change) {
	limit := stepChanges
	if p.onlyOwnKeys { // the comparison of a range needs the right to read it
		limit = defaultMaxTxnOps
	}
	first, bytes := 0, 0
	for i := range p.changes {
		c := &p.changes[i]
		if i > first && (i-first == limit || bytes+c.size() > stepBytes) {
			steps, first, bytes = append(steps, p.changes[first:i]), i, 0
		}
		if bytes += c.size(); i-first < defaultMaxTxnOps {
			bytes += len(c.key) // in its comparison
		}
	}
	if first < len(p.changes) {
		steps = append(steps, p.changes[first:])
	}
	excess := func(step []change) int { return max(0, step[0].size()-stepBytes) }
	slices.SortStableFunc(steps, func(a, b []change) int { return cmp.Compare(excess(b), excess(a)) })
	return steps
}

func (c *change) size() int { return len(c.key) + c.after.size }

// writeSteps writes each step whole or not at all, and stops at the first that fails. It returns the first key of that
// step.
func (p *loadPlan) writeSteps(ctx context.Context, w *keyWriter) (stoppedAt string, err error) {
	for _, step := range p.steps() {
		if err := w.commitWhole(ctx, step, p.revision); err != nil {
			return step[0].key, err
		}
	}
	return "", nil
}

// writeEach writes all keys that nobody has changed meanwhile, in transactions that adapt to the cluster's limits.
// After an error it returns the first key that is left.
func (p *loadPlan) writeEach(ctx context.Context, w *keyWriter) (stoppedAt string, err error) {
	for i := 0; i < len(p.changes) && err == nil; i++ {
		err = w.add(ctx, &p.changes[i].keyWrite)
	}
	if err == nil {
		err = w.flush(ctx)
	}
	if err == nil {
		return "", nil
	}
	first := slices.IndexFunc(p.changes, func(c change) bool { return c.outcome == pending })
	if first < 0 { // the check after the last write has failed
		first = len(p.changes) - 1
	}
	return p.changes[first].key, err
}

// commitWhole writes the changes, which were planned at a revision, in one transaction. It fails with errConflict if
// somebody has written one of the keys since.
func (w *keyWriter) commitWhole(ctx context.Context, changes []change, revision int64) error {
	if len(changes) == 1 { // its value may be too large for a transaction
		conflicts := w.conflicts
		if err := w.commit(ctx, []*keyWrite{&changes[0].keyWrite}); err != nil || w.conflicts == conflicts {
			return err
		}
		return errConflict
	}
	r, err := w.send(ctx, stepTxn(changes, revision), len(changes))
	switch {
	case errors.Is(err, rpctypes.ErrLeaseNotFound), err == nil && !r.Txn().Succeeded:
		return errConflict // a lease that has ended has taken its key along
	case err != nil:
		return err
	}
	for i := range changes {
		w.record(r.Txn().Header.Revision, &changes[i].keyWrite)
	}
	return nil
}

// stepTxn returns the transaction of a step. A few changes have a comparison each. More do not fit into one list, so
// one comparison covers their range. That misses a deletion since the read; the result is then the same as if the
// deletion had come before the load.
func stepTxn(changes []change, revision int64) clientv3.Op {
	opsOf := func(changes []change) (ops []clientv3.Op) {
		for i := range changes {
			ops = append(ops, changes[i].op())
		}
		return ops
	}
	if len(changes) <= defaultMaxTxnOps {
		var unchanged []clientv3.Cmp
		for i := range changes {
			unchanged = append(unchanged, changes[i].unchanged())
		}
		return clientv3.OpTxn(unchanged, opsOf(changes), nil)
	}
	var nested []clientv3.Op
	for some := range slices.Chunk(changes, nestedOps) {
		nested = append(nested, clientv3.OpTxn(nil, opsOf(some), nil))
	}
	first, end := changes[0].key, changes[len(changes)-1].key+"\x00"
	noneNewer := clientv3.Compare(clientv3.ModRevision(first), "<", revision+1).WithRange(end)
	return clientv3.OpTxn([]clientv3.Cmp{noneNewer}, nested, nil)
}
