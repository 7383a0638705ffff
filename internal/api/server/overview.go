package server

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/access"
	"holdfast/internal/api/rpcerror"
	"holdfast/internal/feature/diagnose/record"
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
	if r.OnlyGrowth {
		return o.s.browser.growth(ctx)
	}
	_, notRoot := o.s.Access.IdentifyFor(ctx, access.Admin)
	return o.overview(ctx, notRoot == nil)
}

// overview returns the overview. The members are asked for their incidents at the same time as for their reports, so
// that a silent one delays the response only once.
func (o *overviewServer) overview(ctx context.Context, withIncidents bool) (*holdfastpb.OverviewResponse, error) {
	if o.s.o.Overview == nil {
		return nil, unimplemented("holdfast.v1.Overview", "Get")
	}
	var incidents *holdfastpb.EventsResponse
	var asked sync.WaitGroup
	if withIncidents {
		asked.Go(func() {
			since := time.Now().Add(-24 * time.Hour).UnixMilli()
			q := &holdfastpb.EventsRequest{Since: since, Limit: record.MaxEvents, Incidents: true}
			incidents, _ = o.s.story(ctx, q) // the present state is of use without them
			if incidents != nil {
				incidents.Events = record.Notable(incidents.Events)
			}
		})
	}
	response, err := o.s.o.Overview(ctx)
	asked.Wait()
	if err != nil {
		return nil, rpcerror.Status(err)
	}
	response = proto.CloneOf(response) // other callers share it
	response.Incidents = incidents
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
	response, err := o.overview(ctx, true)
	if incidents := response.GetIncidents(); incidents != nil {
		// The password may be out of date, so it opens nothing about clients and keys.
		incidents.Events = slices.DeleteFunc(incidents.Events, record.NamesClients)
	}
	return response, err
}
