package doctor

import (
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The end of a client's certificate is in a member's own metrics, so the record hears of it before the lock-out.
func TestOwnFindingsNameEndingClient(t *testing.T) {
	metrics := []*dto.MetricFamily{{Name: new("holdfast_client_certificate_end_seconds"), Metric: []*dto.Metric{
		{Label: []*dto.LabelPair{{Name: new("client"), Value: new("shop")}}, Gauge: &dto.Gauge{Value: new(1.0)}}}}}
	found := OwnFindings("m1", nil, &pb.StatusResponse{Header: &pb.ResponseHeader{}}, nil, metrics)
	if !strings.Contains(found["client-certificate-ending"], "shop") {
		t.Error(found)
	}
}
