package callstats

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/feature/diagnose/keyspace"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/listener"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// This file tells the record who has caused which load. Users and keys are looked up only for the calls in its sample.

// SampleCall offers a finished call to the record.
func (r *Recorder) SampleCall(ctx context.Context, m *Method, c *Call, took time.Duration) {
	r.CountFailure(ctx, m, c)
	if m.Waits || m.AsksAll {
		took = 0 // waiting for a lock or for other members is no load
	}
	bytes := int64(len(c.Request)) + int64(c.Bytes)
	weight := r.o.Record.Calls.Weight(record.Cost(bytes, took, 0))
	if weight == 0 {
		return
	}
	row := r.describeCall(ctx, m.Name, c.Request)
	row.User = cmp.Or(c.Login, row.User)
	row.Calls, row.Bytes, row.Seconds = 1, float32(bytes), float32(took.Seconds())
	switch {
	case c.Err == nil:
		r.sampleReads(m.Name, c, weight)
	case metLimit(c.Err):
		row.Errors, row.Refused = 1, 1
	default:
		row.Errors = 1
	}
	r.o.Record.Calls.Add(row, weight)
}

// sampleReads keeps the exact keys that a sampled call has read, for Browse.Busiest.
func (r *Recorder) sampleReads(method string, c *Call, weight float32) {
	if strings.HasPrefix(method, "Range") {
		r.reads.Add(keysOf(method, c.Request), float64(weight))
	}
	if !c.ReadOnly {
		return
	}
	if t, _, err := command.DecodeTxnWithin(c.Request, maxSampledOps); err == nil {
		for _, op := range slices.Concat(t.Success, t.Failure) {
			if op.Range != nil {
				r.reads.Add(op.Range.Interval, float64(weight))
			}
		}
	}
}

// CountFailure tells the record of a call whose error may show a fault. A call that was sent to another member has not
// failed, and the member's own events tell why it was.
func (r *Recorder) CountFailure(ctx context.Context, m *Method, c *Call) {
	if c.Err == nil || metLimit(c.Err) || isRoutine(m, c.Err) || errors.Is(c.Err, rpcerror.ErrTryAnother) {
		return
	}
	failure := record.Failure{Reason: reasonOf(c.Err)}
	if rpcerror.IsDenial(c.Err) || errors.Is(c.Err, rpctypes.ErrGRPCAuthFailed) {
		failure.Denied, failure.User = true, cmp.Or(c.Login, r.o.Access.UserOf(ctx))
	}
	r.o.Record.Calls.AddFailure(failure, func() *holdfastpb.ClientLoad {
		row := r.describeCall(ctx, m.Name, c.Request)
		row.User = cmp.Or(c.Login, row.User)
		return row
	})
}

// metLimit reports whether a call was refused at a limit. etcd's errors for two limits have the code InvalidArgument.
func metLimit(err error) bool {
	return status.Code(err) == codes.ResourceExhausted ||
		errors.Is(err, rpctypes.ErrGRPCRequestTooLarge) || errors.Is(err, rpctypes.ErrGRPCTooManyOps)
}

// routineErrors tell a correct client to read again, to log in again or not at all, or that its lease has ended.
var routineErrors = []error{
	rpctypes.ErrGRPCCompacted, rpctypes.ErrGRPCLeaseNotFound,
	rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCAuthOldRevision, rpctypes.ErrGRPCAuthNotEnabled,
}

// isRoutine reports whether correct clients of a healthy cluster get this error, so that it is no incident.
func isRoutine(m *Method, err error) bool {
	switch {
	case status.Code(err) == codes.Canceled, errors.Is(err, context.Canceled):
		return true
	case status.Code(err) == codes.DeadlineExceeded, errors.Is(err, context.DeadlineExceeded):
		return m.Waits // another client holds the lock
	}
	return slices.ContainsFunc(routineErrors, func(routine error) bool { return errors.Is(err, routine) })
}

// reasonOf returns the text of one of etcd's errors. Any other text may quote the request, so its code stands for it.
func reasonOf(err error) string {
	if known, ok := errors.AsType[rpctypes.EtcdError](rpctypes.Error(err)); ok {
		return strings.TrimPrefix(known.Error(), "etcdserver: ")
	}
	return status.Code(err).String()
}

// LoginOf returns the user that a decoded request tries to log in as, or "". It returns only the name of a user that
// exists, because any other name may be a password in the wrong field.
func (r *Recorder) LoginOf(request any) string {
	if q, ok := request.(*pb.AuthenticateRequest); ok && r.node.Auth().Snapshot().User(q.Name) != nil {
		return q.Name
	}
	return ""
}

// SampleEffect offers the record what a write has added and deleted. That is sampled apart from the call, because a
// small request can delete a million keys.
func (r *Recorder) SampleEffect(ctx context.Context, method string, request []byte, reply *machine.Reply) {
	if d := reply.InRanges; d != nil && d.Keys >= record.MinRangeDeletion && (method == "DeleteRange" || method == "Txn") {
		r.o.Record.ReportRangeDeletion(*d, method, r.DescribeCaller(ctx))
	}
	if reply.AddedKeys == 0 && reply.AddedBytes == 0 {
		return
	}
	deleted := max(-reply.AddedKeys, 0)
	weight := r.o.Record.Calls.Weight(record.Cost(max(reply.AddedBytes, -reply.AddedBytes), 0, deleted))
	if weight == 0 {
		return
	}
	row := r.describeCall(ctx, method, request)
	if reply.Revoked != nil {
		row.Key, row.Below = keyspace.NameOf(*reply.Revoked)
	}
	row.Deleted, row.AddedBytes = float32(deleted), float32(reply.AddedBytes)
	r.o.Record.Calls.Add(row, weight)
}

// describeCall returns the row of a call, without its measures.
func (r *Recorder) describeCall(ctx context.Context, method string, request []byte) *holdfastpb.ClientLoad {
	row := &holdfastpb.ClientLoad{Method: method, User: r.o.Access.UserOf(ctx), Address: HostOf(ctx)}
	row.Key, row.Below = keyspace.NameOf(keysOf(method, request))
	if strings.HasPrefix(method, "Range") && row.Below {
		row.Method = "List"
	}
	return row
}

// HostOf returns the IP address of a caller, or "" if it has none.
func HostOf(ctx context.Context) string {
	address, err := netip.ParseAddrPort(listener.RemoteAddress(ctx))
	if err != nil {
		return ""
	}
	return address.Addr().String()
}

// maxSampledOps limits the work for a transaction, which may have been refused for its number of operations.
const maxSampledOps = 1024

// keysOf returns the keys that a request is about. Without any, it returns the empty key.
func keysOf(method string, request []byte) (keys command.Interval) {
	switch method {
	case "Range", "RangeStream":
		if r, _, err := command.DecodeRange(request); err == nil {
			keys = r.Interval
		}
	case "Put":
		if p, _, err := command.DecodePut(request); err == nil {
			keys.Start = p.Key
		}
	case "DeleteRange":
		if d, _, err := command.DecodeDeleteRange(request); err == nil {
			keys = d.Interval
		}
	case "Txn":
		if t, _, err := command.DecodeTxnWithin(request, maxSampledOps); err == nil {
			widestKeys(&t, &keys)
		}
	}
	return keys
}

// widestKeys sets keys to the first range in a transaction, which probably costs the most, or else to its first key.
func widestKeys(t *command.Txn, keys *command.Interval) {
	consider := func(i command.Interval) {
		if keys.Shape == command.Point && (len(keys.Start) == 0 || i.Shape != command.Point) {
			*keys = i
		}
	}
	for _, branch := range [][]command.Op{t.Success, t.Failure} {
		for _, op := range branch {
			switch {
			case op.Range != nil:
				consider(op.Range.Interval)
			case op.Put != nil:
				consider(command.Interval{Start: op.Put.Key})
			case op.Delete != nil:
				consider(op.Delete.Interval)
			case op.Txn != nil:
				widestKeys(op.Txn, keys)
			}
		}
	}
	for i := range t.Compares {
		consider(t.Compares[i].Interval)
	}
}

// DescribeCaller returns the user and the address of a call, for an event.
func (r *Recorder) DescribeCaller(ctx context.Context) string {
	return record.DescribeCaller(r.o.Access.UserOf(ctx), cmp.Or(HostOf(ctx), "a Unix socket"))
}
