package connect

import (
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// A read finds the only endpoint that has its service. If none has it, the caller gets their error.
func TestFromNewRelease(t *testing.T) {
	var endpoints []string
	for i := range 3 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer()
		if i == 2 {
			healthpb.RegisterHealthServer(server, health.NewServer())
		}
		go func() { _ = server.Serve(l) }()
		defer server.Stop()
		endpoints = append(endpoints, l.Addr().String())
	}
	check := func(endpoints []string, patience time.Duration, want codes.Code) {
		c := &Connector{transfer: &transferProgress{}, Log: &LastError{}}
		client, err := c.Open(endpoints...)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		c.Spec.Endpoints, c.Spec.DialTimeout = endpoints, patience
		service := healthpb.NewHealthClient(client.ActiveConnection())
		for range 3 {
			_, err := FromNewRelease(t.Context(), c, func() (any, error) {
				return service.Check(t.Context(), &healthpb.HealthCheckRequest{})
			})
			if status.Code(err) != want {
				t.Errorf("with %d endpoints: %v", len(endpoints), err)
			}
		}
	}
	check(endpoints, time.Minute, codes.OK)
	check(endpoints[:2], time.Millisecond, codes.Unimplemented)
}
