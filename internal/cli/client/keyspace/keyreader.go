package keyspace

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/connect"
)

// The numbers of keys in the first page of a read, and in later ones if their values are small.
const (
	firstPageKeys = 200
	maxPageKeys   = 2048
)

// keyReader reads many keys at one revision, a page at a time.
type keyReader struct {
	client  *clientv3.Client
	timeout time.Duration // of one request
}

// prefixRange returns a read of the keys with a prefix, which may be empty.
func prefixRange(prefix string, more ...clientv3.OpOption) clientv3.Op {
	key, options, _ := connect.KeyRange([]string{prefix}, true, false)
	return clientv3.OpGet(key, append(options, more...)...)
}

// pager returns a Pager of the keys with a prefix. The revision 0 selects the latest.
func (r keyReader) pager(prefix string, revision int64) *connect.Pager {
	op := prefixRange(prefix)
	return &connect.Pager{Client: r.client, Key: op.KeyBytes(), End: op.RangeBytes(), Revision: revision,
		Limit: firstPageKeys, MaxLimit: maxPageKeys, Timeout: r.timeout}
}

// eachWithPrefix visits the keys with a prefix at a revision, in their order.
func (r keyReader) eachWithPrefix(ctx context.Context, prefix string, revision int64,
	visit func(*mvccpb.KeyValue) error) error {
	for keys := r.pager(prefix, revision); ; keys.Skip() {
		kv, err := keys.Peek(ctx)
		if err != nil || kv == nil {
			return err
		}
		if err := visit(kv); err != nil {
			return err
		}
	}
}

// count returns the number of keys with a prefix at a revision, and that revision. 0 selects the latest.
func (r keyReader) count(ctx context.Context, prefix string, revision int64) (keys, at int64, err error) {
	response, err := r.do(ctx, prefixRange(prefix, clientv3.WithCountOnly(), clientv3.WithRev(revision)))
	if err != nil {
		return 0, 0, err
	}
	return response.Get().Count, cmp.Or(revision, response.Get().Header.Revision), nil
}

// eachOf visits those of the keys that exist at a revision, and returns that revision. 0 selects the latest. It needs
// the rights for these keys only.
func (r keyReader) eachOf(ctx context.Context, keys []string, revision int64,
	visit func(*mvccpb.KeyValue) error) (int64, error) {
	for perTxn := defaultMaxTxnOps; len(keys) > 0; {
		var gets []clientv3.Op
		for _, key := range keys[:min(perTxn, len(keys))] {
			gets = append(gets, clientv3.OpGet(key, clientv3.WithRev(revision)))
		}
		response, err := r.do(ctx, clientv3.OpTxn(nil, gets, nil))
		if connect.IsTooLarge(err) && len(gets) > 1 {
			perTxn = len(gets) / 2
			continue
		} else if err != nil {
			return 0, err
		}
		revision, keys = cmp.Or(revision, response.Txn().Header.Revision), keys[len(gets):]
		for _, one := range response.Txn().Responses {
			for _, kv := range one.GetResponseRange().GetKvs() {
				if err := visit(kv); err != nil {
					return 0, err
				}
			}
		}
	}
	return revision, nil
}

func (r keyReader) do(ctx context.Context, op clientv3.Op) (clientv3.OpResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	return r.client.Do(ctx, op)
}

func isDenied(err error) bool { return errors.Is(err, rpctypes.ErrPermissionDenied) }
