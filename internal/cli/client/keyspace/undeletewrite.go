package keyspace

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
)

const (
	// defaultMaxTxnOps is the default of a member's --max-txn-ops.
	defaultMaxTxnOps = 128
	// txnBytes is how large a transaction of several keys may become.
	txnBytes = 512 << 10
	// interruptGrace is how long an interrupted command waits for the answer to a write, to learn its revision.
	interruptGrace = 3 * time.Second
)

// keyWrite gives a key a value, or deletes it, if nobody has written it since it was read.
type keyWrite struct {
	key         string
	modRevision int64            // its mod revision, 0 if it was not there
	to          *mvccpb.KeyValue // the value and lease; nil deletes the key
}

func (w *keyWrite) op(options ...clientv3.OpOption) clientv3.Op {
	if w.to == nil {
		return clientv3.OpDelete(w.key, options...)
	}
	return clientv3.OpPut(w.key, string(w.to.Value), append(options, clientv3.WithLease(clientv3.LeaseID(w.to.Lease)))...)
}

// unchanged is the condition of the write.
func (w *keyWrite) unchanged() clientv3.Cmp {
	return clientv3.Compare(clientv3.ModRevision(w.key), "=", w.modRevision)
}

// isTooLarge reports whether a smaller request could succeed.
func isTooLarge(err error) bool {
	return errors.Is(err, rpctypes.ErrRequestTooLarge) || errors.Is(err, rpctypes.ErrTooManyOps) ||
		status.Code(err) == codes.ResourceExhausted
}

// keyWriter executes keyWrites and records their revisions.
type keyWriter struct {
	client    *clientv3.Client
	timeout   time.Duration // of one write; 0 means none
	batch     []keyWrite    // added, and not yet written
	bytes     int           // of batch
	last      []keyWrite    // of the last flush
	revisions revisionSet
	written   int
	conflicts int      // keys that somebody else has written
	skipped   []string // those keys, in the order of their writes
	unknown   int      // keys of a write without an answer
}

// skip records that somebody else has written a key.
func (w *keyWriter) skip(key string) { w.conflicts, w.skipped = w.conflicts+1, append(w.skipped, key) }

// write restores the keys that the preview has chosen, in transactions of limited size, and prints the command that
// undoes this.
func (u *undeletion) write(ctx context.Context) error {
	w := keyWriter{client: u.client}
	err := u.eachDiff(ctx, func(d keyDiff) error {
		if !d.chosen {
			return nil
		}
		one := keyWrite{key: string(d.key()), modRevision: d.current.GetModRevision()}
		if d.old != nil {
			one.to = &mvccpb.KeyValue{Value: d.old.Value}
			if d.withLease {
				one.to.Lease = d.old.Lease
			}
		}
		return w.add(ctx, one, u.maxTxnOps)
	})
	if err == nil {
		err = w.flush(ctx)
	}
	s := &terminal.Writer{Out: output.Prose(u.cmd)}
	if w.conflicts > 0 {
		s.Printf(terminal.Wording(u.cmd, "Keys skipped, because somebody else changed them meanwhile: %d.\n",
			"%d keys were changed by somebody else meanwhile, and stay as they are.\n"), w.conflicts)
	}
	if w.unknown > 0 {
		s.Printf("The last write had no answer. Its %s may have been written, and no command undoes that.\n", terminal.Count(u.cmd, w.unknown, "key"))
	}
	if w.written > 0 {
		s.Printf(terminal.Wording(u.cmd, "Keys written or deleted: %d.", "%d keys were written or deleted.")+" To take it back:\n%s\n", w.written, u.undoCommand(w.revisions))
	}
	if s.Err == nil { // also after a failure, because some keys may have been written
		s.Err = u.printJSON(&w)
	}
	if err != nil {
		hint := u.limitHint(ctx, &w, err) + "To write the rest: " + u.commandAt(u.request.Revision)
		return &cmdline.Error{Code: cmdline.ExitFailed, Err: connect.PlainError(ctx, err), Hint: hint}
	}
	return s.Err
}

// printJSON prints what w has written, if JSON was asked for.
func (u *undeletion) printJSON(w *keyWriter) error {
	result := output.Object{"fromRevision": u.request.Revision, "written": w.written, "conflicts": w.conflicts,
		"unknown": w.unknown}
	if w.written > 0 {
		result["undo"] = u.undoCommand(w.revisions)
	}
	return output.ResultIfJSON(u.cmd, result)
}

// add adds a write to the next transaction. It first executes one that has maxOps writes or would become too large.
func (w *keyWriter) add(ctx context.Context, one keyWrite, maxOps int) (err error) {
	n := 2*len(one.key) + len(one.to.GetValue()) // the key is in the comparison and in the operation
	if len(w.batch) == maxOps || w.bytes+n > txnBytes {
		err = w.flush(ctx)
	}
	w.batch, w.bytes = append(w.batch, one), w.bytes+n
	return err
}

// flush executes the writes that were added.
func (w *keyWriter) flush(ctx context.Context) error {
	batch := w.batch
	w.batch, w.bytes, w.last = nil, 0, batch
	return w.commit(ctx, batch)
}

// commit executes the writes in one transaction, if no key has changed since it was read. If one has, or the
// request is too large for the server, it commits each half separately. A single key that has changed is
// skipped and counted as a conflict.
func (w *keyWriter) commit(ctx context.Context, writes []keyWrite) error {
	if len(writes) == 0 {
		return nil
	}
	var compares []clientv3.Cmp
	var ops []clientv3.Op
	for _, one := range writes {
		compares, ops = append(compares, one.unchanged()), append(ops, one.op())
	}
	r, err := w.send(ctx, clientv3.OpTxn(compares, ops, nil), len(ops))
	tooLarge := isTooLarge(err)
	switch {
	case err == nil && r.Txn().Succeeded:
		w.written += len(ops)
		w.revisions.add(r.Txn().Header.Revision)
		return nil
	case err != nil && !tooLarge:
		return err
	case len(writes) > 1:
		if err := w.commit(ctx, writes[:len(writes)/2]); err != nil {
			return err
		}
		return w.commit(ctx, writes[len(writes)/2:])
	case tooLarge && writes[0].to != nil:
		return w.putWithoutTxn(ctx, writes[0])
	case err == nil:
		w.skip(writes[0].key)
	}
	return err
}

// putWithoutTxn writes a value that fits into a put, but not into a transaction. A put has no condition, so
// the key's mod revision is checked before and after it. If another client wrote in between, that client's
// version is put back and a conflict is counted.
func (w *keyWriter) putWithoutTxn(ctx context.Context, one keyWrite) error {
	now, err := w.client.Get(ctx, one.key, clientv3.WithKeysOnly())
	if err != nil {
		return err
	}
	if len(now.Kvs) == 0 && one.modRevision != 0 || len(now.Kvs) > 0 && now.Kvs[0].ModRevision != one.modRevision {
		w.skip(one.key)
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
		w.written++
		w.revisions.add(revision)
		return err
	}
	w.skip(one.key)
	again := keyWriter{client: w.client}
	return again.commit(ctx, []keyWrite{{key: one.key, modRevision: revision, to: theirs}})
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
	code := status.Code(err)
	if known, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		code = known.Code()
	}
	if code == codes.Unknown || code == codes.Unavailable || code == codes.Canceled || code == codes.DeadlineExceeded {
		w.unknown += keyCount
	}
	return r, err
}
