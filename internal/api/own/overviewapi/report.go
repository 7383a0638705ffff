package overviewapi

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/prometheus/common/expfmt"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/api/server"
	"holdfast/internal/holdfastpb"
)

// Report is a member's status for the other members. It is sent as JSON.
type Report struct {
	Status  []byte   // an encoded etcdserverpb.StatusResponse
	Metrics string   // as /metrics shows them
	Unready []string // the checks of /readyz that fail, with their reasons
	Version string   // of Holdfast
	Details []byte   // an encoded holdfastpb.MemberDetails
}

// Report returns this member's Report as JSON.
func (o *Service) Report(ctx context.Context, details *holdfastpb.MemberDetails) ([]byte, error) {
	status, err := o.host.Status(ctx)
	if err != nil {
		return nil, err
	}
	r := Report{Version: server.Version, Unready: o.host.ReadyzFailures(ctx)}
	if r.Status, err = proto.Marshal(status); err != nil {
		return nil, err
	}
	if r.Details, err = proto.Marshal(details); err != nil {
		return nil, err
	}
	var page strings.Builder
	families, _ := o.host.Metrics.Gather() // a partial result is used
	for _, f := range families {
		_, _ = expfmt.MetricFamilyToText(&page, f) // Gather has checked it
	}
	r.Metrics = page.String()
	return json.Marshal(r)
}
