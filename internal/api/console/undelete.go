package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/feature/audit/undo"
	"holdfast/internal/holdfastpb"
)

// The limits of a transaction that brings keys back. A member with lower ones gets halves of it.
const (
	undoKeys  = 128
	undoBytes = 512 << 10
)

// undeletion brings deleted keys back, and counts what becomes of them. It is also the answer to the page.
type undeletion struct {
	Restored int               `json:"restored"`
	Existing int               `json:"existing"` // keys that have been written again
	Left     map[undo.Fate]int `json:"left"`
	Error    string            `json:"error,omitempty"` // why it has stopped early

	kv    pb.KVClient
	batch []*holdfastpb.KeyValue
	bytes int // of batch
}

// undelete undoes the deletions from one revision to another. It overwrites no key, so it can be repeated.
func (c *Console) undelete(_ http.ResponseWriter, r *http.Request, n *session) (any, error) {
	var asked struct {
		Key          []byte
		RangeEnd     []byte `json:"range_end"`
		Since, Until int64  `json:",string"`
	}
	if err := c.decodeBody(r, &asked); err != nil {
		return nil, err
	}
	if asked.Since < 1 || asked.Until < asked.Since || asked.Until+1 < 0 {
		return nil, &httpError{http.StatusBadRequest, "The request must name the first and the last revision to undo."}
	}
	if !n.editing.Load() {
		return nil, errReadOnly
	}
	ctx := r.Context()
	if !n.acquireCallSlot(ctx) {
		return nil, errBusy
	}
	defer n.releaseCallSlot()
	u := &undeletion{kv: pb.NewKVClient(c.config.Conn), Left: map[undo.Fate]int{}}
	search := undo.Search{Conn: c.config.Conn, Key: asked.Key, RangeEnd: asked.RangeEnd,
		Since: asked.Since, Before: asked.Until + 1, Values: true}
	err := search.Each(ctx, func(k undo.Key) error { return u.add(ctx, k) })
	if err == nil {
		err = u.put(ctx, u.batch)
	}
	switch {
	case err != nil: // the page still has to say how many keys are back
		u.Error = status.Convert(err).Message()
	case search.Missing != "":
		u.Error = fmt.Sprintf("the keys that were deleted before revision %d are not known: %s",
			search.First, search.Missing)
	}
	return u, nil
}

// add puts a key into the next transaction, after it has sent a full one.
func (u *undeletion) add(ctx context.Context, k undo.Key) (err error) {
	if k.Fate != undo.Returns {
		u.Left[k.Fate]++
		return nil
	}
	size := 2*len(k.Last.Key) + len(k.Last.Value) // the key is in the comparison and in the put
	if len(u.batch) == undoKeys || u.bytes+size > undoBytes {
		err = u.put(ctx, u.batch)
		u.batch, u.bytes = nil, 0
	}
	u.batch, u.bytes = append(u.batch, k.Last), u.bytes+size
	return err
}

// put writes keys in one transaction if none of them exists. If one key or the size is in the way, it tries each half.
func (u *undeletion) put(ctx context.Context, keys []*holdfastpb.KeyValue) error {
	if len(keys) == 0 {
		return nil
	}
	txn := &pb.TxnRequest{}
	for _, kv := range keys {
		txn.Compare = append(txn.Compare, &pb.Compare{Key: kv.Key, Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL,
			TargetUnion: &pb.Compare_CreateRevision{}})
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: kv.Key, Value: kv.Value, Lease: kv.Lease}}})
	}
	answer, err := u.kv.Txn(ctx, txn)
	leaseEnded := status.Code(err) == codes.NotFound
	refusal := rpctypes.Error(err)
	tooLarge := errors.Is(refusal, rpctypes.ErrRequestTooLarge) || errors.Is(refusal, rpctypes.ErrTooManyOps)
	switch {
	case answer.GetSucceeded():
		u.Restored += len(keys)
	case err != nil && !leaseEnded && !tooLarge:
		return err
	case len(keys) > 1:
		if err := u.put(ctx, keys[:len(keys)/2]); err != nil {
			return err
		}
		return u.put(ctx, keys[len(keys)/2:])
	case tooLarge:
		return fmt.Errorf("the value of %q is too large for a transaction; holdfast undelete can restore it", keys[0].Key)
	case leaseEnded:
		u.Left[undo.LeaseEnded]++
	default:
		u.Existing++
	}
	return nil
}
