package locks

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/state/command"
)

// The Election service. An election is a prefix of keys, like a lock. The owner of the oldest key
// is the leader, and that key's value is what the leader proclaims.

const (
	errMissingLeader = `"leader" field must be provided`
	errNotLeader     = "election: not leader"
	errNoLeader      = "election: no leader"
)

// leaderKey is the message LeaderKey, which identifies a leader.
type leaderKey struct {
	name, key  []byte
	rev, lease int64
}

// fields are the first fields of a message of the Lock and Election services, by number.
type fields [5]struct {
	number int64
	bytes  []byte
}

// decodeFields decodes a request of the Lock or Election service without generated code. The result is indexed by field
// number, and holds each field's integer or bytes. The error is a gRPC status.
func decodeFields(message []byte) (f fields, err error) {
	if err := command.EachField(message, func(field protowire.Number, number uint64, bytes []byte) {
		if int(field) < len(f) {
			f[field].number, f[field].bytes = int64(number), bytes
		}
	}); err != nil {
		return f, rpcerror.Malformed(err)
	}
	return f, nil
}

// append appends the encoded fields of l to dst.
func (l *leaderKey) append(dst []byte) []byte {
	dst = command.AppendBytes(dst, 1, l.name)
	dst = command.AppendBytes(dst, 2, l.key)
	dst = command.AppendNumber(dst, 3, l.rev)
	return command.AppendNumber(dst, 4, l.lease)
}

// Campaign serves Election.Campaign. It returns when the caller is the leader.
func (s *Service) Campaign(ctx context.Context, request []byte) (*Response, error) {
	byNumber, err := decodeFields(request)
	if err != nil {
		return nil, err
	}
	name, lease, value := byNumber[1].bytes, byNumber[2].number, byNumber[3].bytes
	client := internalClient{s, ctx}
	attempt, err := client.contend(string(name)+"/", &pb.PutRequest{Value: value}, lease, errNotLeader)
	l := leaderKey{name: name, key: attempt.key, rev: attempt.created, lease: attempt.lease}
	return &Response{attempt.written, command.AppendBytes(nil, 2, l.append(nil))}, client.clientError(err) // field 2 is CampaignResponse.leader
}

// leaderRequest decodes a request that contains a LeaderKey. value is the value to proclaim, if there is one.
func leaderRequest(request []byte) (l *leaderKey, value []byte, err error) {
	f, err := decodeFields(request)
	if err != nil {
		return nil, nil, err
	}
	if f[1].bytes == nil { // field 1 is the LeaderKey, field 2 the value
		return nil, nil, plainError(errMissingLeader)
	}
	key, err := decodeFields(f[1].bytes)
	return &leaderKey{name: key[1].bytes, key: key[2].bytes, rev: key[3].number, lease: key[4].number}, f[2].bytes, err
}

// Proclaim serves Election.Proclaim: it changes the leader's value without a new election.
func (s *Service) Proclaim(ctx context.Context, request []byte) (*Response, error) {
	l, value, err := leaderRequest(request)
	if err != nil {
		return nil, err
	}
	client := internalClient{s, ctx}
	if l.lease, err = client.ensureLease(l.lease); err != nil {
		return nil, client.clientError(err)
	}
	reply, err := client.txn(&pb.TxnRequest{Compare: []*pb.Compare{created(l.key, l.rev)}, Success: []*pb.RequestOp{putOp(l.key, value, l.lease)}})
	if err != nil {
		return nil, client.clientError(err)
	}
	if !reply.Succeeded {
		return nil, client.clientError(plainError(errNotLeader))
	}
	return &Response{reply.Header.Revision, nil}, nil
}

// Resign serves Election.Resign. If the caller is not the leader, it has no effect.
func (s *Service) Resign(ctx context.Context, request []byte) (*Response, error) {
	l, _, err := leaderRequest(request)
	if err != nil {
		return nil, err
	}
	client := internalClient{s, ctx}
	revision, err := client.release(l.key, created(l.key, l.rev))
	return &Response{revision, nil}, client.clientError(err)
}

// decodeFirstField returns the bytes in field 1: the name of a LeaderRequest, or the key of an UnlockRequest.
func decodeFirstField(request []byte) ([]byte, error) {
	f, err := decodeFields(request)
	return f[1].bytes, err
}

// Leader serves Election.Leader: it returns the oldest key under the election's prefix, whose owner is the leader.
func (s *Service) Leader(ctx context.Context, request []byte) (*Response, error) {
	name, err := decodeFirstField(request)
	if err != nil {
		return nil, err
	}
	client := internalClient{s, ctx}
	var oldest pb.RangeResponse
	if err := client.get(firstCreated(string(name)+"/"), &oldest); err != nil {
		return nil, client.clientError(err)
	}
	if len(oldest.Kvs) == 0 {
		return nil, plainError(errNoLeader)
	}
	return leaderResponse(oldest.Header.Revision, oldest.Kvs[0])
}

// leaderResponse returns a LeaderResponse with the leader's key and value.
func leaderResponse(revision int64, kv *mvccpb.KeyValue) (*Response, error) {
	b, err := proto.Marshal(kv)
	if err != nil {
		return nil, err
	}
	return &Response{revision, command.AppendBytes(nil, 2, b)}, nil
}

// Observe serves Election.Observe: it sends the current leader's value, and then every later value
// of this leader and its successors. It continues across compactions.
func (s *Service) Observe(ctx context.Context, request []byte, respond func(*Response) error) error {
	name, err := decodeFirstField(request)
	if err != nil {
		return err
	}
	client := internalClient{s, ctx}
	prefix := string(name) + "/"
	send := func(revision int64, kv *mvccpb.KeyValue) error {
		a, err := leaderResponse(revision, kv)
		if err != nil {
			return err
		}
		return respond(a)
	}
	for {
		var oldest pb.RangeResponse
		if err := client.get(firstCreated(prefix), &oldest); err != nil {
			return client.clientError(err)
		}
		revision := oldest.Header.Revision
		if len(oldest.Kvs) == 0 {
			first, err := client.awaitPut(revision+1, prefix)
			if err != nil {
				return client.clientError(err)
			}
			if first == nil { // the revision was compacted: read the keys again
				continue
			}
			oldest.Kvs, revision = append(oldest.Kvs, first), first.ModRevision
		}
		if err := send(revision, oldest.Kvs[0]); err != nil {
			return err
		}
		if err := client.observeKey(oldest.Kvs[0].Key, revision+1, send); err != nil {
			return client.clientError(err)
		}
	}
}

// awaitPut returns the first key of prefix that is put at or after a revision. It returns nil if
// the caller has to read the keys again.
func (o internalClient) awaitPut(from int64, prefix string) (*mvccpb.KeyValue, error) {
	f, err := o.watchIntervals(from, false, command.NewInterval([]byte(prefix), prefixEnd(prefix)))
	if err != nil {
		return nil, err
	}
	defer f.close()
	for {
		events, err := f.next()
		if err != nil || events == nil {
			return nil, err
		}
		for _, e := range events {
			if e.Type == mvccpb.Event_PUT {
				return e.Kv, nil
			}
		}
	}
}

// observeKey sends every value that is put under a leader's key from a revision on. It returns nil when the key is
// deleted, or when that revision is compacted, so that the caller has to read the keys again.
func (o internalClient) observeKey(key []byte, from int64, send func(int64, *mvccpb.KeyValue) error) error {
	f, err := o.watchKeys(from, false, key)
	if err != nil {
		return err
	}
	defer f.close()
	for {
		events, err := f.next()
		if err != nil || events == nil {
			return err
		}
		for _, e := range events {
			if e.Type == mvccpb.Event_DELETE {
				return nil
			}
			if err := send(e.Kv.ModRevision, e.Kv); err != nil {
				return err
			}
		}
	}
}
