package follow

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/config"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/machine"
)

// ErrNoSource means that this member, which leads, has no --follow.
var ErrNoSource = errors.New("the leader has no --follow, so it cannot reach the source: set it there, or transfer leadership (holdfast move-leader)")

// methods are what the service holdfast.v1.Follow and the other members have the leader do.
var methods = map[string]func(*Follower, context.Context, []byte) (proto.Message, error){
	"State":   method((*Follower).state),
	"Verify":  method((*Follower).verify),
	"Check":   method((*Follower).check),
	"CutOver": method((*Follower).cutOver),
	"Unfence": method((*Follower).unfence),
	"End":     method((*Follower).forgetSource),

	"Users":  method((*Follower).copyUsers),
	"Author": method((*Follower).author),

	"Hold":     method((*Follower).hold),
	"HandOver": method((*Follower).handOver),
	"Release":  method((*Follower).release),
	"Beside":   method((*Follower).leasesAndUsers),
}

// method adapts a typed handler to the table methods: the result decodes the request and calls do.
func method[Q any, P interface {
	*Q
	proto.Message
}, A proto.Message](do func(*Follower, context.Context, P) (A, error)) func(*Follower, context.Context, []byte) (proto.Message, error) {
	return func(f *Follower, ctx context.Context, b []byte) (proto.Message, error) {
		q := P(new(Q))
		if err := proto.Unmarshal(b, q); err != nil {
			return nil, err
		}
		return do(f, ctx, q)
	}
}

// Ask has the leader run a method of the service holdfast.v1.Follow, whichever member that is.
func (f *Follower) Ask(ctx context.Context, method string, request, response proto.Message) error {
	b, err := proto.Marshal(request)
	if err != nil {
		return err
	}
	if b, err = f.Node.AskLeader(ctx, method, b); err != nil {
		return err
	}
	return proto.Unmarshal(b, response)
}

// answer runs a method on the leader, for a call of Ask on any member.
func (f *Follower) answer(ctx context.Context, method string, request []byte) ([]byte, error) {
	if _, leading := f.Node.ClusterTime(); !leading {
		return nil, errors.New("the member that was asked is not the leader: try again")
	}
	do := methods[method]
	if do == nil {
		return nil, fmt.Errorf("this member knows no question %q about the source; it runs another version of Holdfast",
			method)
	}
	answer, err := do(f, ctx, request)
	if _, isStatus := status.FromError(err); err != nil && (isStatus || errors.Is(err, context.DeadlineExceeded)) {
		return nil, errors.New(err.Error()) // the code is about a call to the source, and a client would take it for this member's
	}
	if err != nil {
		return nil, err
	}
	return proto.Marshal(answer)
}

// state serves the RPC State, which "follow status" shows: the replicated state of the migration, this leader's lag
// behind the source, the last comparison of all keys (the proof), and leases that clients still renew there
// (stragglers).
func (f *Follower) state(context.Context, *holdfastpb.FollowStateRequest) (*holdfastpb.FollowStateResponse, error) {
	now, s := f.Node.Following(), f.Status()
	a := &holdfastpb.FollowStateResponse{
		Header: f.header(), State: now.State.String(), Source: uint64(now.Source), Reason: now.Reason, Attempt: now.Open, FinalRevision: int64(now.Final),
		Latest: int64(s.Latest), Behind: s.Behind, LagNanoseconds: int64(s.Lag), Waiting: s.Spooled, Error: s.Error, Opening: now.Opening(), Reopened: now.Reopened(),
	}
	a.WayBack, a.Endpoints = f.failbackStatus(now), config.URLStrings(f.Source.Endpoints)
	if !s.Asked.IsZero() {
		a.Asked = s.Asked.UnixNano()
	}
	a.Stragglers, a.StragglerCount, a.UsersChanged, a.SourceWasLost = s.Stragglers, int64(s.StragglerCount), s.UsersChanged, now.Raised > 0
	if report := f.failback.Load(); a.StragglerCount == 0 && report != nil && time.Since(report.at) <= reportLifetime {
		a.Stragglers, a.StragglerCount = report.Stragglers, report.StragglerCount
	}
	if withdrawn(now.Proof) {
		a.DifferedAt = int64(now.Proof.Revision)
	} else if now.Proof.Revision > 0 {
		a.Proof = &holdfastpb.FollowProof{Revision: int64(now.Proof.Revision), Hash: now.Proof.Hash, Time: now.Proof.Time}
	}
	if f.source == nil && now.State == machine.Follows {
		a.Error, a.Reason = ErrNoSource.Error(), now.DescribeSource()
	}
	return a, nil
}

func (f *Follower) header() *holdfastpb.ResponseHeader {
	return &holdfastpb.ResponseHeader{ClusterId: uint64(f.Node.ClusterID()), MemberId: uint64(f.Node.MemberID()), Revision: int64(f.Node.Applied().Revision), RaftTerm: uint64(f.Node.Applied().Position.Term)}
}
