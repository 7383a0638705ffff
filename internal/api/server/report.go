package server

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/prometheus/common/expfmt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/holdfastpb"
)

// Report is a member's status for the other members. It is sent as JSON.
type Report struct {
	Status  []byte   // an encoded etcdserverpb.StatusResponse
	Metrics string   // as /metrics shows them
	Unready []string // the checks of /readyz that fail, with their reasons
	Version string   // of Holdfast
	Details []byte   // an encoded holdfastpb.MemberDetails; older releases send none
}

// Report returns this member's Report as JSON.
func (s *Server) Report(ctx context.Context, details *holdfastpb.MemberDetails) ([]byte, error) {
	status, err := (&maintenanceServer{s: s}).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	r := Report{Version: Version, Unready: s.health.readyzFailures(ctx)}
	if r.Status, err = proto.Marshal(status); err != nil {
		return nil, err
	}
	if r.Details, err = proto.Marshal(details); err != nil {
		return nil, err
	}
	var page strings.Builder
	families, _ := s.registry.Gather() // a partial result is used
	for _, f := range families {
		_, _ = expfmt.MetricFamilyToText(&page, f) // Gather has checked it
	}
	r.Metrics = page.String()
	return json.Marshal(r)
}
