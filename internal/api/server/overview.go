package server

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/rpcerror"
	"holdfast/internal/holdfastpb"
)

// overviewServer serves the service holdfast.v1.Overview, which overview.proto describes.
type overviewServer struct {
	holdfastpb.UnimplementedOverviewServer
	s *Server
}

// Get serves Overview.Get.
func (o *overviewServer) Get(ctx context.Context, r *holdfastpb.OverviewRequest) (*holdfastpb.OverviewResponse, error) {
	if r.OnlyListed && o.s.o.Listed != nil {
		return &holdfastpb.OverviewResponse{Listed: o.s.o.Listed()}, nil
	}
	if o.s.o.Overview == nil {
		return nil, unimplemented("holdfast.v1.Overview", "Get")
	}
	response, err := o.s.o.Overview(ctx)
	if err != nil {
		return nil, rpcerror.Status(err)
	}
	return response, nil
}

// ArchiveKeys serves Overview.ArchiveKeys.
func (o *overviewServer) ArchiveKeys(ctx context.Context, r *holdfastpb.ArchiveKeysRequest) (*holdfastpb.ArchiveKeysResponse, error) {
	if o.s.o.ArchiveKeys == nil {
		return nil, unimplemented("holdfast.v1.Overview", "ArchiveKeys")
	}
	response, err := o.s.o.ArchiveKeys(ctx)
	if err != nil {
		return nil, status.Errorf(codes.FailedPrecondition, "the archive cannot be read: %v", err)
	}
	return response, nil
}

// GetWithoutQuorum serves Overview.GetWithoutQuorum.
func (o *overviewServer) GetWithoutQuorum(ctx context.Context, r *holdfastpb.OverviewPasswordRequest) (*holdfastpb.OverviewResponse, error) {
	password := r.Password
	r.Password = ""
	if err := o.s.Access.CheckWithoutQuorum(ctx, r.User, password); err != nil {
		return nil, err
	}
	return o.Get(ctx, &holdfastpb.OverviewRequest{})
}
