package bulk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/connect"
)

const (
	// DefaultMaxTxnOps is the default of a member's --max-txn-ops.
	DefaultMaxTxnOps = 128
	// NestedOps is the size of a nested transaction. It gets what its parent leaves of --max-txn-ops, so halves carry
	// the most.
	NestedOps = DefaultMaxTxnOps / 2
	// BatchKeys is how many keys a Writer sends at once. Other clients' writes wait while they are applied, for a few
	// milliseconds.
	BatchKeys = 16 * NestedOps
	// txnBytes is how large a transaction of several keys may become.
	txnBytes = 512 << 10
	// interruptGrace is how long an interrupted command waits for the answer to a write, to learn its revision.
	interruptGrace = 3 * time.Second
)

// Write gives a key a value, or deletes it, if nobody has written it since it was read.
type Write struct {
	Key         string
	ModRevision int64 // its mod revision, 0 if it was not there
	Value       string
	Lease       int64
	Deletes     bool
	Outcome     Outcome // set by the Writer
}

// Outcome says what has become of a Write.
type Outcome uint8

const (
	Pending Outcome = iota // it was not sent, was refused, or had no answer
	Made
	Skipped // somebody else has written the key
)

func (w *Write) op(options ...clientv3.OpOption) clientv3.Op {
	if w.Deletes {
		return clientv3.OpDelete(w.Key, options...)
	}
	return clientv3.OpPut(w.Key, w.Value, append(options, clientv3.WithLease(clientv3.LeaseID(w.Lease)))...)
}

// unchanged is the condition of the write. clientv3.Compare would copy it by reflection.
func (w *Write) unchanged() clientv3.Cmp {
	condition := clientv3.ModRevision(w.Key)
	c := condition.GetCompare()
	c.Result, c.TargetUnion = pb.Compare_EQUAL, &pb.Compare_ModRevision{ModRevision: w.ModRevision}
	return condition
}

// Writer executes keyWrites and records their revisions. It has one request under way at a time.
type Writer struct {
	Client    *clientv3.Client
	Timeout   time.Duration // of one write; 0 means none
	MaxKeys   int           // of one transaction; it falls if the cluster refuses that many
	batch     []*Write      // added, and not yet written
	bytes     int           // of batch
	Last      []*Write      // of the last flush
	Revisions Revisions
	Written   int
	Conflicts int // keys that somebody else has written
	Unknown   int // keys of a write without an answer
}

// skip records that somebody else has written a key.
func (w *Writer) skip(one *Write) { w.Conflicts, one.Outcome = w.Conflicts+1, Skipped }

// record records that a revision has made the writes.
func (w *Writer) record(revision int64, writes ...*Write) {
	for _, one := range writes {
		one.Outcome = Made
	}
	w.Written += len(writes)
	if !w.Revisions.Has(revision) { // nested transactions share theirs
		w.Revisions.Add(revision)
	}
}

// Add adds a write to the next transaction. It first executes one that is full or would become too large.
func (w *Writer) Add(ctx context.Context, one *Write) (err error) {
	n := 2*len(one.Key) + len(one.Value) // the key is in the comparison and in the operation
	if len(w.batch) >= w.MaxKeys || w.bytes+n > txnBytes {
		err = w.Flush(ctx)
	}
	w.batch, w.bytes = append(w.batch, one), w.bytes+n
	return err
}

// Flush executes the writes that were added.
func (w *Writer) Flush(ctx context.Context) error {
	batch := w.batch
	w.batch, w.bytes, w.Last = nil, 0, batch
	if len(batch) > DefaultMaxTxnOps {
		return w.commitNested(ctx, batch)
	}
	return w.Commit(ctx, batch)
}

// commitNested executes more writes than one list may have. Each group of them is a nested transaction with its own
// comparisons, so a group in which a key has changed writes nothing, and is left to Commit.
func (w *Writer) commitNested(ctx context.Context, writes []*Write) error {
	groups := slices.Collect(slices.Chunk(writes, NestedOps))
	nested := make([]clientv3.Op, len(groups))
	for i, group := range groups {
		nested[i] = guardedTxn(group)
	}
	r, err := w.send(ctx, clientv3.OpTxn(nil, nested, nil), len(writes))
	if isUndecided(err) {
		return err
	}
	if err != nil {
		// A refusal has written nothing. Whatever its cause, such as a member's or a tenant's limit, plain transactions
		// may get further. They report the refusal if it also holds for them.
		w.MaxKeys = DefaultMaxTxnOps
		return w.commitEach(ctx, slices.Collect(slices.Chunk(writes, DefaultMaxTxnOps)))
	}
	// All groups are recorded before any is repeated, so that no later error hides written keys from the undo.
	var failed [][]*Write
	for i, response := range r.Txn().Responses {
		if response.GetResponseTxn().GetSucceeded() {
			w.record(r.Txn().Header.Revision, groups[i]...)
		} else {
			failed = append(failed, groups[i])
		}
	}
	return w.commitEach(ctx, failed)
}

// commitEach commits groups of writes in turn, up to the first error.
func (w *Writer) commitEach(ctx context.Context, groups [][]*Write) error {
	for _, group := range groups {
		if err := w.Commit(ctx, group); err != nil {
			return err
		}
	}
	return nil
}

// guardedTxn returns a transaction that makes the writes if none of their keys has changed.
func guardedTxn(writes []*Write, otherwise ...clientv3.Op) clientv3.Op {
	compares, ops := make([]clientv3.Cmp, len(writes)), make([]clientv3.Op, len(writes))
	for i, one := range writes {
		compares[i], ops[i] = one.unchanged(), one.op()
	}
	return clientv3.OpTxn(compares, ops, otherwise)
}

// Commit executes the writes in one transaction, if no key has changed since it was read. If one has, or the
// request is too large for the server, it commits each half separately. A single key that has changed is
// skipped and counted as a conflict.
func (w *Writer) Commit(ctx context.Context, writes []*Write) error {
	if len(writes) == 0 {
		return nil
	}
	r, err := w.send(ctx, guardedTxn(writes), len(writes))
	tooLarge := connect.IsTooLarge(err)
	switch {
	case err == nil && r.Txn().Succeeded:
		w.record(r.Txn().Header.Revision, writes...)
		return nil
	case err != nil && !tooLarge:
		return err
	case len(writes) > 1:
		return w.commitEach(ctx, [][]*Write{writes[:len(writes)/2], writes[len(writes)/2:]})
	case tooLarge && !writes[0].Deletes:
		return w.putWithoutTxn(ctx, writes[0])
	case err == nil:
		w.skip(writes[0])
	}
	return err
}

// putWithoutTxn writes a value that fits into a put, but not into a transaction. A put has no condition, so
// the key's mod revision is checked before and after it. If another client wrote in between, that client's
// version is put back and a conflict is counted.
func (w *Writer) putWithoutTxn(ctx context.Context, one *Write) error {
	now, err := w.Client.Get(ctx, one.Key, clientv3.WithKeysOnly())
	if err != nil {
		return err
	}
	if len(now.Kvs) == 0 && one.ModRevision != 0 || len(now.Kvs) > 0 && now.Kvs[0].ModRevision != one.ModRevision {
		w.skip(one)
		return nil
	}
	// Without WithPrevKV the request is no larger than the one that has written the value.
	r, err := w.send(ctx, one.op(), 1)
	if err != nil {
		return fmt.Errorf("write %q: %w", one.Key, err)
	}
	revision := r.Put().Header.Revision
	before, err := w.Client.Get(ctx, one.Key, clientv3.WithRev(revision-1))
	var theirs *mvccpb.KeyValue
	if err == nil && len(before.Kvs) > 0 {
		theirs = before.Kvs[0]
	}
	if err != nil || theirs.GetModRevision() == one.ModRevision {
		w.record(revision, one)
		return err
	}
	w.skip(one)
	again := Writer{Client: w.Client}
	return again.Commit(ctx, []*Write{{Key: one.Key, ModRevision: revision,
		Value: string(theirs.GetValue()), Lease: theirs.GetLease(), Deletes: theirs == nil}})
}

// send executes op, which writes keyCount keys, and adds them to w.Unknown if
// the outcome is unknown. The request outlives ctx by interruptGrace, so that
// an interrupted command still learns what it has written.
func (w *Writer) send(ctx context.Context, op clientv3.Op, keyCount int) (clientv3.OpResponse, error) {
	if err := ctx.Err(); err != nil {
		return clientv3.OpResponse{}, err
	}
	requestCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	if w.Timeout > 0 {
		requestCtx, cancel = context.WithTimeout(requestCtx, w.Timeout)
		defer cancel()
	}
	defer context.AfterFunc(ctx, func() { time.AfterFunc(interruptGrace, cancel) })()
	r, err := w.Client.Do(requestCtx, op)
	if isUndecided(err) {
		w.Unknown += keyCount
	}
	return r, err
}

// isUndecided reports whether a write that has ended with err may have been made all the same.
func isUndecided(err error) bool {
	code := status.Code(err)
	if known, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		code = known.Code()
	}
	undecided := []codes.Code{codes.Unknown, codes.Internal, codes.Unavailable, codes.Canceled, codes.DeadlineExceeded}
	return slices.Contains(undecided, code)
}
