package server

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/machine"
)

// Source controls the migration from the source, the cluster that this one follows.
type Source interface {
	// Ask makes the leader execute a method of the service holdfast.v1.Follow. The error is a sentence for operators.
	Ask(ctx context.Context, method string, request, response proto.Message) error
}

// followServer serves holdfast.v1.Follow, which controls a migration. This cluster follows (copies) a source cluster
// until a cut-over moves the writes here. A failback moves them back to an etcd. The leader executes every method.
type followServer struct {
	holdfastpb.UnimplementedFollowServer
	s *Server
}

// askLeader has the leader execute a method of the migration service (holdfast.v1.Follow), and decodes its reply into
// answer. Errors without a code become FailedPrecondition.
func askLeader[A proto.Message](ctx context.Context, s *Server, method string, request proto.Message, answer A) (A, error) {
	var none A
	if s.o.Source == nil {
		return none, mistakeError{codes.NotFound, "this member follows no other cluster"}
	}
	if err := s.o.Source.Ask(ctx, method, request, answer); err != nil {
		if ctx.Err() != nil {
			return none, status.FromContextError(ctx.Err()).Err()
		}
		if converted := rpcerror.Status(err); status.Code(converted) != codes.Unknown {
			return none, converted
		}
		return none, status.Error(codes.FailedPrecondition, err.Error())
	}
	return answer, nil
}

// State returns the migration state and the lag behind the source. Without a source the state is "alone".
func (f *followServer) State(ctx context.Context, r *holdfastpb.FollowStateRequest) (*holdfastpb.FollowStateResponse, error) {
	if f.s.o.Source == nil {
		return &holdfastpb.FollowStateResponse{Header: f.s.holdfastHeader(f.s.node.KV().Revision()), State: "alone"}, nil
	}
	return askLeader(ctx, f.s, "State", r, &holdfastpb.FollowStateResponse{})
}

// Verify compares the hash of all keys with that of the source.
func (f *followServer) Verify(ctx context.Context, r *holdfastpb.FollowVerifyRequest) (*holdfastpb.FollowVerifyResponse, error) {
	return askLeader(ctx, f.s, "Verify", r, &holdfastpb.FollowVerifyResponse{})
}

// Check lists what would stop a cut-over.
func (f *followServer) Check(ctx context.Context, r *holdfastpb.FollowCheckRequest) (*holdfastpb.FollowCheckResponse, error) {
	return askLeader(ctx, f.s, "Check", r, &holdfastpb.FollowCheckResponse{})
}

// CutOver stops all writes at the source and makes this cluster accept them.
func (f *followServer) CutOver(ctx context.Context, r *holdfastpb.FollowCutOverRequest) (*holdfastpb.FollowCutOverResponse, error) {
	return askLeader(ctx, f.s, "CutOver", r, &holdfastpb.FollowCutOverResponse{})
}

// Unfence lets the source accept writes again after a cut-over that was not finished.
func (f *followServer) Unfence(ctx context.Context, r *holdfastpb.FollowUnfenceRequest) (*holdfastpb.FollowUnfenceResponse, error) {
	return askLeader(ctx, f.s, "Unfence", r, &holdfastpb.FollowUnfenceResponse{})
}

// End makes this cluster forget the source.
func (f *followServer) End(ctx context.Context, r *holdfastpb.FollowEndRequest) (*holdfastpb.FollowEndResponse, error) {
	return askLeader(ctx, f.s, "End", r, &holdfastpb.FollowEndResponse{})
}

// Hold blocks all writes for a failback. The cluster's state machine must have a version that supports this.
func (f *followServer) Hold(ctx context.Context, r *holdfastpb.FollowHoldRequest) (*holdfastpb.FollowHoldResponse, error) {
	if f.s.o.RequireVersion != nil {
		if err := f.s.o.RequireVersion(ctx, machine.FollowVersion); err != nil {
			return nil, rpcerror.Status(err)
		}
	}
	return askLeader(ctx, f.s, "Hold", r, &holdfastpb.FollowHoldResponse{})
}

// HandOver makes this cluster follow the etcd of a failback, which has its last revision.
func (f *followServer) HandOver(ctx context.Context, r *holdfastpb.FollowHandOverRequest) (*holdfastpb.FollowHandOverResponse, error) {
	return askLeader(ctx, f.s, "HandOver", r, &holdfastpb.FollowHandOverResponse{})
}

// Release ends a Hold. After a HandOver it says that the etcd accepts writes now.
func (f *followServer) Release(ctx context.Context, r *holdfastpb.FollowReleaseRequest) (*holdfastpb.FollowReleaseResponse, error) {
	return askLeader(ctx, f.s, "Release", r, &holdfastpb.FollowReleaseResponse{})
}

// Beside returns the state other than keys, for a failback: leases, users and roles.
func (f *followServer) Beside(ctx context.Context, r *holdfastpb.FollowBesideRequest) (*holdfastpb.FollowBesideResponse, error) {
	return askLeader(ctx, f.s, "Beside", r, &holdfastpb.FollowBesideResponse{})
}
