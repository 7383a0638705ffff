package server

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

	"holdfast/internal/feature/diagnose/keyspace"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/listener"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// This file tells the record who has caused which load. Users and keys are looked up only for the calls in its sample.

// sampleCall offers a finished call to the record.
func (s *Server) sampleCall(ctx context.Context, m *method, c *finishedCall, took time.Duration) {
	s.countFailure(ctx, m, c)
	if m.waits || m.AsksAll {
		took = 0 // waiting for a lock or for other members is no load
	}
	bytes := int64(len(c.request)) + int64(c.bytes)
	weight := s.o.Record.Calls.Weight(record.Cost(bytes, took, 0))
	if weight == 0 {
		return
	}
	row := s.describeCall(ctx, m.name, c.request)
	row.User = cmp.Or(c.login, row.User)
	row.Calls, row.Bytes, row.Seconds = 1, float32(bytes), float32(took.Seconds())
	switch {
	case c.err == nil:
		s.sampleReads(m.name, c, weight)
	case metLimit(c.err):
		row.Errors, row.Refused = 1, 1
	default:
		row.Errors = 1
	}
	s.o.Record.Calls.Add(row, weight)
}

// sampleReads keeps the exact keys that a sampled call has read, for Browse.Busiest.
func (s *Server) sampleReads(method string, c *finishedCall, weight float32) {
	if strings.HasPrefix(method, "Range") {
		s.activity.reads.Add(keysOf(method, c.request), float64(weight))
	}
	if !c.readOnly {
		return
	}
	if t, _, err := command.DecodeTxnWithin(c.request, maxSampledOps); err == nil {
		for _, op := range slices.Concat(t.Success, t.Failure) {
			if op.Range != nil {
				s.activity.reads.Add(op.Range.Interval, float64(weight))
			}
		}
	}
}

// countFailure tells the record of a call whose error may show a fault. A call that was sent to another member has not
// failed, and the member's own events tell why it was.
func (s *Server) countFailure(ctx context.Context, m *method, c *finishedCall) {
	if c.err == nil || metLimit(c.err) || isRoutine(m, c.err) || errors.Is(c.err, errTryAnother) {
		return
	}
	failure := record.Failure{Reason: reasonOf(c.err)}
	if isDenial(c.err) || errors.Is(c.err, rpctypes.ErrGRPCAuthFailed) {
		failure.Denied, failure.User = true, cmp.Or(c.login, s.Access.UserOf(ctx))
	}
	s.o.Record.Calls.AddFailure(failure, func() *holdfastpb.ClientLoad {
		row := s.describeCall(ctx, m.name, c.request)
		row.User = cmp.Or(c.login, row.User)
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
func isRoutine(m *method, err error) bool {
	switch {
	case status.Code(err) == codes.Canceled, errors.Is(err, context.Canceled):
		return true
	case status.Code(err) == codes.DeadlineExceeded, errors.Is(err, context.DeadlineExceeded):
		return m.waits // another client holds the lock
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

// loginOf returns the user that a decoded request tries to log in as, or "". It returns only the name of a user that
// exists, because any other name may be a password in the wrong field.
func (s *Server) loginOf(request any) string {
	if r, ok := request.(*pb.AuthenticateRequest); ok && s.node.Auth().Snapshot().User(r.Name) != nil {
		return r.Name
	}
	return ""
}

// sampleEnd offers a streaming call to the record. Only a RangeStream works for as long as it lasts.
func (c *servedStream) sampleEnd(start time.Time, err error) {
	var request []byte
	var took time.Duration
	if f, ok := c.request().(*frame); ok && c.m.name == "RangeStream" {
		request, took = f.data, time.Since(start)
		c.s.activity.times[c.m.activityKind].Observe(took)
	}
	call := finishedCall{request: request, bytes: int(c.bytes.Load()), err: err}
	c.s.sampleCall(c.ServerStream.Context(), c.m, &call, took)
}

// writeMethods names the methods whose commands add or delete keys.
var writeMethods = map[command.Kind]string{
	command.KindPut: "Put", command.KindDelete: "DeleteRange", command.KindTxn: "Txn",
	command.KindLeaseRevoke: "LeaseRevoke",
}

// sampleEffect offers the record what a write has added and deleted. That is sampled apart from the call, because a
// small request can delete a million keys.
func (s *Server) sampleEffect(ctx context.Context, method string, request []byte, reply *machine.Reply) {
	if reply.AddedKeys == 0 && reply.AddedBytes == 0 {
		return
	}
	deleted := max(-reply.AddedKeys, 0)
	weight := s.o.Record.Calls.Weight(record.Cost(max(reply.AddedBytes, -reply.AddedBytes), 0, deleted))
	if weight == 0 {
		return
	}
	row := s.describeCall(ctx, method, request)
	if reply.Revoked != nil {
		row.Key, row.Below = keyspace.NameOf(*reply.Revoked)
	}
	row.Deleted, row.AddedBytes = float32(deleted), float32(reply.AddedBytes)
	s.o.Record.Calls.Add(row, weight)
}

// describeCall returns the row of a call, without its measures.
func (s *Server) describeCall(ctx context.Context, method string, request []byte) *holdfastpb.ClientLoad {
	row := &holdfastpb.ClientLoad{Method: method, User: s.Access.UserOf(ctx), Address: hostOf(ctx)}
	row.Key, row.Below = keyspace.NameOf(keysOf(method, request))
	if strings.HasPrefix(method, "Range") && row.Below {
		row.Method = "List"
	}
	return row
}

// hostOf returns the IP address of a caller, or "" if it has none.
func hostOf(ctx context.Context) string {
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

const (
	sampledStreams = 200 // about so many in a period
	sampledWatches = 8   // of a stream
)

// streamLoads returns a sample of what the open watch and keep-alive streams did in a period of so many seconds.
func (s *Server) streamLoads(seconds float64) (rows []*holdfastpb.ClientLoad) {
	streams := s.monitor.open()
	costs, total := make([]int64, len(streams)), int64(0)
	for i, stream := range streams {
		costs[i] = stream.cost()
		total += costs[i]
	}
	for i, stream := range streams {
		requests, bytes := stream.requests.Swap(0), stream.bytes.Swap(0)
		weight := record.Weight(costs[i], total/sampledStreams)
		if weight == 0 {
			continue
		}
		for _, row := range stream.loads(requests, bytes, seconds) {
			record.Prepare(row, weight)
			rows = append(rows, row)
		}
	}
	return rows
}

// sampleEnd offers the record what a stream has done since the last period, and the call that has opened it.
func (a *eventStream) sampleEnd() {
	calls := &a.s.o.Record.Calls
	if weight := calls.Weight(a.cost()); weight > 0 {
		for _, row := range a.loads(1+a.requests.Swap(0), a.bytes.Swap(0), 0) {
			calls.Add(row, weight)
		}
	}
}

// cost weighs what a stream has done in the current period.
func (a *eventStream) cost() int64 {
	watches, _ := a.watched(0)
	return record.Cost(a.bytes.Load(), 0, 0) + a.requests.Load() + int64(watches)
}

func (a *eventStream) watched(limit int) (watches int, some []command.Interval) {
	if a.watches == nil {
		return 0, nil
	}
	return a.watches.Watched(limit)
}

// loads returns the rows of a stream. Its traffic is not counted by watch, so its watches get equal parts.
func (a *eventStream) loads(requests, bytes int64, seconds float64) (rows []*holdfastpb.ClientLoad) {
	watches, some := a.watched(sampledWatches)
	if len(some) == 0 {
		some = []command.Interval{{}}
	}
	parts := float32(len(some))
	for _, keys := range some {
		row := &holdfastpb.ClientLoad{Method: a.m.name, User: a.user, Address: hostOf(a.call.Context()),
			Calls: float32(requests) / parts, Bytes: float32(bytes) / parts,
			WatchSeconds: float32(watches) * float32(seconds) / parts}
		row.Key, row.Below = keyspace.NameOf(keys)
		rows = append(rows, row)
	}
	return rows
}

// describeCaller returns the user and the address of a call, for an event.
func (s *Server) describeCaller(ctx context.Context) string {
	return record.DescribeCaller(s.Access.UserOf(ctx), cmp.Or(hostOf(ctx), "a Unix socket"))
}
