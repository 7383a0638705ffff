package keyspace

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/connect"
)

const (
	// defaultMaxTxnOps is the default of a member's --max-txn-ops.
	defaultMaxTxnOps = 128
	// nestedOps is the size of a nested transaction. It gets what its parent leaves of --max-txn-ops, so halves carry
	// the most.
	nestedOps = defaultMaxTxnOps / 2
	// batchKeys is how many keys a keyWriter sends at once. Other clients' writes wait while they are applied, for a few
	// milliseconds.
	batchKeys = 16 * nestedOps
	// txnBytes is how large a transaction of several keys may become.
	txnBytes = 512 << 10
	// interruptGrace is how long an interrupted command waits for the answer to a write, to learn its revision.
	interruptGrace = 3 * time.Second
)

// keyWrite gives a key a value, or deletes it, if nobody has written it since it was read.
type keyWrite struct {
	key         string
	modRevision int64 // its mod revision, 0 if it was not there
	value       string
	lease       int64
	deletes     bool
	outcome     outcome // set by the keyWriter
}

// outcome says what has become of a keyWrite.
type outcome uint8

const (
	pending outcome = iota // it was not sent, was refused, or had no answer
	made
	skipped // somebody else has written the key
)

func (w *keyWrite) op(options ...clientv3.OpOption) clientv3.Op {
	if w.deletes {
		return clientv3.OpDelete(w.key, options...)
	}
	return clientv3.OpPut(w.key, w.value, append(options, clientv3.WithLease(clientv3.LeaseID(w.lease)))...)
}

// unchanged is the condition of the write.
func (w *keyWrite) unchanged() clientv3.Cmp {
	return clientv3.Compare(clientv3.ModRevision(w.key), "=", w.modRevision)
}

// keyWriter executes keyWrites and records their revisions. It has one request under way at a time.
type keyWriter struct {
	client    *clientv3.Client
	timeout   time.Duration // of one write; 0 means none
	maxKeys   int           // of one transaction; it falls if the cluster refuses that many
	batch     []*keyWrite   // added, and not yet written
	bytes     int           // of batch
	last      []*keyWrite   // of the last flush
	revisions revisionSet
	written   int
	conflicts int // keys that somebody else has written
	unknown   int // keys of a write without an answer
}

// skip records that somebody else has written a key.
func (w *keyWriter) skip(one *keyWrite) { w.conflicts, one.outcome = w.conflicts+1, skipped }

// record records that a revision has made the writes.
func (w *keyWriter) record(revision int64, writes ...*keyWrite) {
	for _, one := range writes {
		one.outcome = made
	}
	w.written += len(writes)
	if !w.revisions.has(revision) { // nested transactions share theirs
		w.revisions.add(revision)
	}
}

// add adds a write to the next transaction. It first executes one that is full or would become too large.
func (w *keyWriter) add(ctx context.Context, one *keyWrite) (err error) {
	n := 2*len(one.key) + len(one.value) // the key is in the comparison and in the operation
	if len(w.batch) >= w.maxKeys || w.bytes+n > txnBytes {
		err = w.flush(ctx)
	}
	w.batch, w.bytes = append(w.batch, one), w.bytes+n
	return err
}

// flush executes the writes that were added.
func (w *keyWriter) flush(ctx context.Context) error {
	batch := w.batch
	w.batch, w.bytes, w.last = nil, 0, batch
	if len(batch) > defaultMaxTxnOps {
		return w.commitNested(ctx, batch)
	}
	return w.commit(ctx, batch)
}

// commitNested executes more writes than one list may have. Each group of them is a nested transaction with its own
// comparisons, so a group in which a key has changed writes nothing, and is left to commit.
func (w *keyWriter) commitNested(ctx context.Context, writes []*keyWrite) error {
	groups := slices.Collect(slices.Chunk(writes, nestedOps))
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
		w.maxKeys = defaultMaxTxnOps
		return w.commitEach(ctx, slices.Collect(slices.Chunk(writes, defaultMaxTxnOps)))
	}
	// All groups are recorded before any is repeated, so that no later error hides written keys from the undo.
	var failed [][]*keyWrite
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
func (w *keyWriter) commitEach(ctx context.Context, groups [][]*keyWrite) error {
	for _, group := range groups {
		if err := w.commit(ctx, group); err != nil {
			return err
		}
	}
	return nil
}

// guardedTxn returns a transaction that makes the writes if none of their keys has changed.
func guardedTxn(writes []*keyWrite) clientv3.Op {
	compares, ops := make([]clientv3.Cmp, len(writes)), make([]clientv3.Op, len(writes))
	for i, one := range writes {
		compares[i], ops[i] = one.unchanged(), one.op()
	}
	return clientv3.OpTxn(compares, ops, nil)
}

// commit executes the writes in one transaction, if no key has changed since it was read. If one has, or the
// request is too large for the server, it commits each half separately. A single key that has changed is
// skipped and counted as a conflict.
func (w *keyWriter) commit(ctx context.Context, writes []*keyWrite) error {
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
		return w.commitEach(ctx, [][]*keyWrite{writes[:len(writes)/2], writes[len(writes)/2:]})
	case tooLarge && !writes[0].deletes:
		return w.putWithoutTxn(ctx, writes[0])
	case err == nil:
		w.skip(writes[0])
	}
	return err
}

// putWithoutTxn writes a value that fits into a put, but not into a transaction. A put has no condition, so
// the key's mod revision is checked before and after it. If another client wrote in between, that client's
// version is put back and a conflict is counted.
func (w *keyWriter) putWithoutTxn(ctx context.Context, one *keyWrite) error {
	now, err := w.client.Get(ctx, one.key, clientv3.WithKeysOnly())
	if err != nil {
		return err
	}
	if len(now.Kvs) == 0 && one.modRevision != 0 || len(now.Kvs) > 0 && now.Kvs[0].ModRevision != one.modRevision {
		w.skip(one)
		return nil
	}
	// Without WithPrevKV the request is no larger than the one that has written the value.
	r, err := w.send(ctx, one.op(), 1)
	if err != nil {
		return fmt.Errorf("write %q: %w", one.key, err)
	}
	revision := r.Put().Header.Revision
	before, err := w.client.Get(ctx, one.key, clientv3.WithRev(revision-1))
	var theirs *mvccpb.KeyValue
	if err == nil && len(before.Kvs) > 0 {
		theirs = before.Kvs[0]
	}
	if err != nil || theirs.GetModRevision() == one.modRevision {
		w.record(revision, one)
		return err
	}
	w.skip(one)
	again := keyWriter{client: w.client}
	return again.commit(ctx, []*keyWrite{{key: one.key, modRevision: revision,
		value: string(theirs.GetValue()), lease: theirs.GetLease(), deletes: theirs == nil}})
}

// send executes op, which writes keyCount keys, and adds them to w.unknown if
// the outcome is unknown. The request outlives ctx by interruptGrace, so that
// an interrupted command still learns what it has written.
func (w *keyWriter) send(ctx context.Context, op clientv3.Op, keyCount int) (clientv3.OpResponse, error) {
	if err := ctx.Err(); err != nil {
		return clientv3.OpResponse{}, err
	}
	requestCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	if w.timeout > 0 {
		requestCtx, cancel = context.WithTimeout(requestCtx, w.timeout)
		defer cancel()
	}
	defer context.AfterFunc(ctx, func() { time.AfterFunc(interruptGrace, cancel) })()
	r, err := w.client.Do(requestCtx, op)
	if isUndecided(err) {
		w.unknown += keyCount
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
