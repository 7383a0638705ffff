// Package followapi serves holdfast.v1.Follow, which controls a migration. This cluster follows (copies) a source
// cluster until a cut-over moves the writes here. A failback moves them back to an etcd. The leader executes every
// method.
package followapi

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/access"
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/api/server"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/state/machine"
)

// Source controls the migration from the source, the cluster that this one follows.
type Source interface {
	// Ask makes the leader execute a method of the service holdfast.v1.Follow. The error is a sentence for operators.
	Ask(ctx context.Context, method string, request, response proto.Message) error
}

// Service has the handlers.
type Service struct {
	holdfastpb.UnimplementedFollowServer
	host   *server.Host
	source Source
}

// Register adds the service to a server. source is nil if the member cannot follow another cluster.
func Register(host *server.Host, source Source) {
	service := &Service{host: host, source: source}
	host.Register(&holdfastpb.Follow_ServiceDesc, service, server.Rules{
		"State":    {Policy: access.AnyUser, Learner: true},
		"Verify":   {Policy: access.Admin},
		"Check":    {Policy: access.Admin},
		"CutOver":  {Policy: access.Admin, Audited: true},
		"Unfence":  {Policy: access.Admin, Audited: true},
		"End":      {Policy: access.Admin, Audited: true},
		"Hold":     {Policy: access.Admin, Audited: true},
		"HandOver": {Policy: access.Admin, Audited: true},
		"Release":  {Policy: access.Admin, Audited: true},
		"Beside":   {Policy: access.Admin, Audited: true},
	})
}

// askLeader has the leader execute a method of the migration service (holdfast.v1.Follow), and decodes its reply into
// answer. Errors without a code become FailedPrecondition.
func askLeader[A proto.Message](
	ctx context.Context, source Source, method string, request proto.Message, answer A,
) (A, error) {
	var none A
	if source == nil {
		return none, rpcerror.Mistake{Counted: codes.NotFound, Text: "this member follows no other cluster"}
	}
	if err := source.Ask(ctx, method, request, answer); err != nil {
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
func (f *Service) State(
	ctx context.Context, r *holdfastpb.FollowStateRequest,
) (*holdfastpb.FollowStateResponse, error) {
	if f.source == nil {
		return &holdfastpb.FollowStateResponse{Header: f.host.CurrentHeader(), State: "alone"}, nil
	}
	return askLeader(ctx, f.source, "State", r, &holdfastpb.FollowStateResponse{})
}

// Verify compares the hash of all keys with that of the source.
func (f *Service) Verify(
	ctx context.Context, r *holdfastpb.FollowVerifyRequest,
) (*holdfastpb.FollowVerifyResponse, error) {
	return askLeader(ctx, f.source, "Verify", r, &holdfastpb.FollowVerifyResponse{})
}

// Check lists what would stop a cut-over.
func (f *Service) Check(
	ctx context.Context, r *holdfastpb.FollowCheckRequest,
) (*holdfastpb.FollowCheckResponse, error) {
	return askLeader(ctx, f.source, "Check", r, &holdfastpb.FollowCheckResponse{})
}

// CutOver stops all writes at the source and makes this cluster accept them.
func (f *Service) CutOver(
	ctx context.Context, r *holdfastpb.FollowCutOverRequest,
) (*holdfastpb.FollowCutOverResponse, error) {
	return askLeader(ctx, f.source, "CutOver", r, &holdfastpb.FollowCutOverResponse{})
}

// Unfence lets the source accept writes again after a cut-over that was not finished.
func (f *Service) Unfence(
	ctx context.Context, r *holdfastpb.FollowUnfenceRequest,
) (*holdfastpb.FollowUnfenceResponse, error) {
	return askLeader(ctx, f.source, "Unfence", r, &holdfastpb.FollowUnfenceResponse{})
}

// End makes this cluster forget the source.
func (f *Service) End(ctx context.Context, r *holdfastpb.FollowEndRequest) (*holdfastpb.FollowEndResponse, error) {
	return askLeader(ctx, f.source, "End", r, &holdfastpb.FollowEndResponse{})
}

// Hold blocks all writes for a failback. The cluster's state machine must have a version that supports this.
func (f *Service) Hold(ctx context.Context, r *holdfastpb.FollowHoldRequest) (*holdfastpb.FollowHoldResponse, error) {
	if f.host.RequireVersion != nil {
		if err := f.host.RequireVersion(ctx, machine.FollowVersion); err != nil {
			return nil, rpcerror.Status(err)
		}
	}
	return askLeader(ctx, f.source, "Hold", r, &holdfastpb.FollowHoldResponse{})
}

// HandOver makes this cluster follow the etcd of a failback, which has its last revision.
func (f *Service) HandOver(
	ctx context.Context, r *holdfastpb.FollowHandOverRequest,
) (*holdfastpb.FollowHandOverResponse, error) {
	return askLeader(ctx, f.source, "HandOver", r, &holdfastpb.FollowHandOverResponse{})
}

// Release ends a Hold. After a HandOver it says that the etcd accepts writes now.
func (f *Service) Release(
	ctx context.Context, r *holdfastpb.FollowReleaseRequest,
) (*holdfastpb.FollowReleaseResponse, error) {
	return askLeader(ctx, f.source, "Release", r, &holdfastpb.FollowReleaseResponse{})
}

// Beside returns the state other than keys, for a failback: leases, users and roles.
func (f *Service) Beside(
	ctx context.Context, r *holdfastpb.FollowBesideRequest,
) (*holdfastpb.FollowBesideResponse, error) {
	return askLeader(ctx, f.source, "Beside", r, &holdfastpb.FollowBesideResponse{})
}
