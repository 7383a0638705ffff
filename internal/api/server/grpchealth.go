package server

import (
	"context"
	"sync"
	"time"

	grpchealth "google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"holdfast/internal/cluster/health"
)

// grpcHealth is gRPC's health service. It follows the member's verdict, and says NOT_SERVING after Shutdown.
type grpcHealth struct {
	*grpchealth.Server
	verdict func() (health.Verdict, <-chan struct{})
	mu      sync.Mutex // orders the calls of refresh
	status  healthpb.HealthCheckResponse_ServingStatus
}

// refresh adopts the member's health. It returns a channel that is closed when that changes.
func (h *grpcHealth) refresh() (changed <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	verdict, changed := h.verdict()
	status := healthpb.HealthCheckResponse_SERVING
	if !verdict.Serving() {
		status = healthpb.HealthCheckResponse_NOT_SERVING
	}
	if status != h.status { // setting it wakes every stream, and each stream calls refresh once a second
		h.status = status
		h.SetServingStatus("", status)
	}
	return changed
}

func (h *grpcHealth) Check(ctx context.Context, r *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	h.refresh()
	return h.Server.Check(ctx, r)
}

func (h *grpcHealth) List(ctx context.Context, r *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	h.refresh()
	return h.Server.List(ctx, r)
}

// Watch streams the serving status. While it runs, it refreshes the status whenever the member's health changes.
func (h *grpcHealth) Watch(r *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	ended := make(chan struct{})
	defer close(ended)
	go func(changed <-chan struct{}) {
		for {
			select {
			case <-changed:
				changed = h.refresh()
			case <-time.After(time.Second): // no channel signals a change in the member's data
				changed = h.refresh()
			case <-ended:
				return
			}
		}
	}(h.refresh())
	return h.Server.Watch(r, stream)
}
