package server

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"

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

// Report returns this member's Report as JSON. It gets the metrics by calling its own /metrics handler.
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
	asked, err := http.NewRequestWithContext(ctx, http.MethodGet, "/metrics", nil)
	if err != nil {
		return nil, err
	}
	page := responseBuffer{header: http.Header{}}
	s.metrics.Handler.ServeHTTP(&page, asked)
	r.Metrics = page.text.String()
	return json.Marshal(r)
}

// responseBuffer keeps an answer in memory.
type responseBuffer struct {
	header http.Header
	text   bytes.Buffer
}

// Header returns the headers, which nobody reads.
func (p *responseBuffer) Header() http.Header { return p.header }

// WriteHeader does nothing.
func (p *responseBuffer) WriteHeader(int) {}

// Write keeps b.
func (p *responseBuffer) Write(b []byte) (int, error) { return p.text.Write(b) }
