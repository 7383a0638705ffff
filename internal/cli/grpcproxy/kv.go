package grpcproxy

import (
	"bytes"
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cli/connect"
)

// kvServer serves KV through the client library, whose wrappers implement the namespace, leasing and ordering. So it
// converts each request to a clientv3.Op. outgoing passes the caller's token on, and asStatus keeps the error's code.
type kvServer struct {
	pb.UnimplementedKVServer
	p *Proxy
}

// Range reads keys.
func (s *kvServer) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	resp, err := s.p.kv.Do(outgoing(ctx), rangeOp(r))
	return (*pb.RangeResponse)(resp.Get()), asStatus(err)
}

// Put writes a key.
func (s *kvServer) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	resp, err := s.p.kv.Do(outgoing(ctx), putOp(r))
	return (*pb.PutResponse)(resp.Put()), asStatus(err)
}

// DeleteRange deletes keys.
func (s *kvServer) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	resp, err := s.p.kv.Do(outgoing(ctx), deleteOp(r))
	return (*pb.DeleteRangeResponse)(resp.Del()), asStatus(err)
}

// Txn executes a transaction.
func (s *kvServer) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	op := txnOp(r)
	compares, then, otherwise := op.Txn()
	resp, err := s.p.kv.Txn(outgoing(ctx)).If(compares...).Then(then...).Else(otherwise...).Commit()
	return (*pb.TxnResponse)(resp), asStatus(err)
}

// Compact deletes old revisions.
func (s *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	var opts []clientv3.CompactOption
	if r.Physical {
		opts = append(opts, clientv3.WithCompactPhysical())
	}
	resp, err := s.p.kv.Compact(outgoing(ctx), r.Revision, opts...)
	return (*pb.CompactionResponse)(resp), asStatus(err)
}

// RangeStream reads keys in chunks. It bypasses the client library's wrappers,
// so it adds and removes the namespace prefix itself.
func (s *kvServer) RangeStream(r *pb.RangeRequest, stream grpc.ServerStreamingServer[pb.RangeStreamResponse]) error {
	prefix := []byte(s.p.o.Namespace)
	r = proto.CloneOf(r)
	if len(prefix) > 0 && len(r.Key) > 0 {
		r.Key, r.RangeEnd = prefixRange(prefix, r.Key, r.RangeEnd)
	}
	in, err := pb.NewKVClient(s.p.client.ActiveConnection()).RangeStream(outgoing(stream.Context()), r)
	return asStatus(connect.ReceiveAll(in, err, func(piece *pb.RangeStreamResponse) error {
		for _, kv := range piece.GetRangeResponse().GetKvs() {
			kv.Key = bytes.TrimPrefix(kv.Key, prefix)
		}
		return stream.Send(piece)
	}))
}

// prefixRange converts the key range of a request to the keys below prefix. An end of one zero byte
// becomes the end of the prefix.
func prefixRange(prefix, key, end []byte) (from, to []byte) {
	from = append(bytes.Clone(prefix), key...)
	switch {
	case len(end) == 0:
		return from, nil
	case len(end) == 1 && end[0] == 0:
		return from, []byte(clientv3.GetPrefixRangeEnd(string(prefix)))
	}
	return from, append(bytes.Clone(prefix), end...)
}

func rangeOp(r *pb.RangeRequest) clientv3.Op {
	return clientv3.OpGet(string(r.Key), withEnd(r.RangeEnd),
		clientv3.WithRev(r.Revision),
		clientv3.WithLimit(r.Limit),
		clientv3.WithSort(clientv3.SortTarget(r.SortTarget), clientv3.SortOrder(r.SortOrder)),
		clientv3.WithMinCreateRev(r.MinCreateRevision), clientv3.WithMaxCreateRev(r.MaxCreateRevision),
		clientv3.WithMinModRev(r.MinModRevision), clientv3.WithMaxModRev(r.MaxModRevision),
		connect.OptionIf(r.CountOnly, clientv3.WithCountOnly()),
		connect.OptionIf(r.KeysOnly, clientv3.WithKeysOnly()),
		connect.OptionIf(r.Serializable, clientv3.WithSerializable()))
}

func putOp(r *pb.PutRequest) clientv3.Op {
	return clientv3.OpPut(string(r.Key), string(r.Value), clientv3.WithLease(clientv3.LeaseID(r.Lease)),
		connect.OptionIf(r.IgnoreValue, clientv3.WithIgnoreValue()),
		connect.OptionIf(r.IgnoreLease, clientv3.WithIgnoreLease()),
		connect.OptionIf(r.PrevKv, clientv3.WithPrevKV()))
}

func deleteOp(r *pb.DeleteRangeRequest) clientv3.Op {
	return clientv3.OpDelete(string(r.Key), withEnd(r.RangeEnd), connect.OptionIf(r.PrevKv, clientv3.WithPrevKV()))
}

// withEnd returns the option for the end of a range, which is empty for a single key.
func withEnd(end []byte) clientv3.OpOption {
	return connect.OptionIf(len(end) > 0, clientv3.WithRange(string(end)))
}

func txnOp(r *pb.TxnRequest) clientv3.Op {
	var compares []clientv3.Cmp
	for _, c := range r.GetCompare() {
		compares = append(compares, clientv3.FromCompare(c))
	}
	return clientv3.OpTxn(compares, ops(r.GetSuccess()), ops(r.GetFailure()))
}

// ops converts the requests of one branch of a transaction to operations of the
// client library.
func ops(requests []*pb.RequestOp) []clientv3.Op {
	var list []clientv3.Op
	for _, r := range requests {
		switch r := r.GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			list = append(list, rangeOp(r.RequestRange))
		case *pb.RequestOp_RequestPut:
			list = append(list, putOp(r.RequestPut))
		case *pb.RequestOp_RequestDeleteRange:
			list = append(list, deleteOp(r.RequestDeleteRange))
		case *pb.RequestOp_RequestTxn:
			list = append(list, txnOp(r.RequestTxn))
		}
	}
	return list
}
