package failback

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/throttle"
)

// The target is the etcd at which the cluster's revisions are replayed, one request each. A fence is a CORRUPT alarm
// that stops the target's writes.

// remoteState implements TargetState.
type remoteState struct {
	ctx context.Context
	t   *target
}

func (p remoteState) Count(first, last []byte) (int64, error) {
	a, err := p.t.Get(p.ctx, string(first), clientv3.WithRange(string(last)+"\x00"), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return a.Count, nil
}

func (p remoteState) Lease(key []byte) (id int64, keys [][]byte, err error) {
	a, err := p.t.Get(p.ctx, string(key))
	if err != nil || len(a.Kvs) == 0 || a.Kvs[0].Lease == 0 {
		return 0, nil, err
	}
	l, err := p.t.TimeToLive(p.ctx, clientv3.LeaseID(a.Kvs[0].Lease), clientv3.WithAttachedKeys())
	if err != nil {
		return 0, nil, err
	}
	return a.Kvs[0].Lease, l.Keys, nil
}

// replay makes a revision at the target, which is at the one before. It retries until an error is permanent.
func (r *run) replay(ctx context.Context, next Revision) error {
	for began := time.Now(); ; throttle.Sleep(ctx, retryPause) {
		err := r.replayOnce(ctx, next)
		switch {
		case err == nil || isPermanent(err):
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, rpctypes.ErrLeaseNotFound): // another process has revoked it
			for _, c := range next.Changes {
				r.leases.forget(c.Kv.Lease)
			}
		case errors.Is(err, rpctypes.ErrCorrupt): // a late message of the time when this cluster took over
			if err := r.target.lowerFences(ctx); err != nil && isPermanent(err) {
				return err
			}
		}
		if time.Since(began) > warnAfter {
			r.warn("%v; will retry", err)
		}
	}
}

// replayOnce makes one attempt to replay a revision at the target etcd, with its leases. It returns nil only if the etcd then has
// exactly this revision, also if an earlier attempt has made it. A ForeignError means that the etcd's history has diverged.
func (r *run) replayOnce(ctx context.Context, next Revision) error {
	if err := r.settle(ctx); err != nil {
		return err
	}
	t := r.target
	if next.Number <= r.reached {
		return t.checkRevision(ctx, next)
	}
	if err := r.leases.grant(ctx, next); err != nil {
		return err
	}
	planning, cancel := context.WithTimeout(ctx, planTimeout)
	defer cancel()
	step, err := Plan(next, remoteState{planning, t}, maxTxnOps)
	if err != nil {
		return err
	}
	var a answer
	if step.Revoke != 0 {
		// Only the keys may have been deleted. If the cluster has the lease, the target gets it again.
		r.leases.forget(step.Revoke)
		a, err = call(ctx, r.leases.client().LeaseRevoke, &pb.LeaseRevokeRequest{ID: step.Revoke})
	} else if a, err = call(ctx, t.kv.Txn, step.Txn); tooLarge(err) {
		a, err = t.sendSmallest(ctx, next, step.Txn)
	}
	if err != nil {
		r.unanswered = !refused(err)
		return fmt.Errorf("replay revision %d at the etcd: %w", next.Number, err)
	}
	switch at := a.GetHeader().GetRevision(); {
	case at < next.Number:
		return &ForeignError{at} // the condition of the request did not hold
	case at == next.Number && succeeded(a):
		return nil
	}
	return t.checkRevision(ctx, next)
}

func succeeded(answer any) bool {
	txn, isTxn := answer.(*pb.TxnResponse)
	return !isTxn || txn.Succeeded
}

// answer is the response to a request that makes a revision.
type answer interface{ GetHeader() *pb.ResponseHeader }

// sendSmallest sends the operations of a transaction in the smallest request that makes them: without
// conditions, without values that the target has already, and as a plain put if that is all. So a change fits
// that came close to the limit when a client made it.
func (t *target) sendSmallest(ctx context.Context, next Revision, txn *pb.TxnRequest) (a answer, err error) {
	txn.Compare = nil
	changes := map[string]int{}
	for _, c := range next.Changes {
		changes[string(c.Kv.Key)]++
	}
	for _, put := range putsOf(txn) {
		if changes[string(put.Key)] > 1 {
			continue // the same transaction deletes the key
		}
		a, err := call(ctx, t.kv.Range, &pb.RangeRequest{Key: put.Key})
		if err != nil {
			return nil, err
		}
		if len(a.Kvs) == 1 && len(put.Value) > 0 && bytes.Equal(a.Kvs[0].Value, put.Value) {
			put.Value, put.IgnoreValue = nil, true
		}
		if len(a.Kvs) == 1 && put.Lease != 0 && a.Kvs[0].Lease == put.Lease {
			put.Lease, put.IgnoreLease = 0, true
		}
	}
	if put := txn.Success[0].GetRequestPut(); put != nil && len(txn.Success) == 1 {
		a, err = call(ctx, t.kv.Put, put)
	} else {
		a, err = call(ctx, t.kv.Txn, txn)
	}
	if tooLarge(err) {
		const header = 1024 // more than etcd adds to a request
		return nil, fmt.Errorf("%w: restart the members of the etcd with --max-request-bytes=%d or more, and run this command again", rpctypes.ErrRequestTooLarge, proto.Size(txn)+header)
	}
	return a, err
}

// putsOf returns the puts of a planned transaction, at all levels.
func putsOf(txn *pb.TxnRequest) (puts []*pb.PutRequest) {
	for _, op := range txn.GetSuccess() {
		if put := op.GetRequestPut(); put != nil {
			puts = append(puts, put)
		}
		puts = append(puts, putsOf(op.GetRequestTxn())...)
	}
	return puts
}

// checkRevision returns a ForeignError unless the target has made the changes of a revision in it.
func (t *target) checkRevision(ctx context.Context, r Revision) error {
	c := r.Changes[len(r.Changes)-1] // no other one has changed this key afterwards
	a, err := call(ctx, t.kv.Range, &pb.RangeRequest{Key: c.Kv.Key, Revision: r.Number})
	if err != nil || source.IsResultOf(c, a.Kvs) {
		return err
	}
	return &ForeignError{r.Number}
}

// tooLarge reports whether the target or its gRPC server has refused a request for its size.
func tooLarge(err error) bool {
	return errors.Is(err, rpctypes.ErrRequestTooLarge) || status.Code(err) == codes.ResourceExhausted && strings.Contains(err.Error(), "larger than max")
}

// refused reports whether the target has certainly not done what it was asked for.
func refused(err error) bool {
	return isPermanent(err) || source.Is(err, rpctypes.ErrCorrupt, rpctypes.ErrLeaseNotFound, rpctypes.ErrInvalidAuthToken, rpctypes.ErrAuthOldRevision, rpctypes.ErrTooManyRequests)
}

// diverged reports whether err shows that the target's history is not that of the cluster.
func diverged(err error) bool {
	_, foreign := errors.AsType[*ForeignError](err)
	_, differs := errors.AsType[*DiffersError](err)
	return foreign || differs || source.Is(err, errHash, errAhead)
}

// isPermanent reports whether another attempt cannot help.
func isPermanent(err error) bool {
	return diverged(err) || tooLarge(err) || loginRefused(err) ||
		source.Is(err, ErrTooManyChanges, errHistoryGone, errHandedOver, errSuperseded, rpctypes.ErrTooManyOps, rpctypes.ErrNoSpace, rpctypes.ErrDuplicateKey)
}
