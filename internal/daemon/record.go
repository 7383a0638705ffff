package daemon

import (
	"context"
	"net"
	"time"

	dto "github.com/prometheus/client_model/go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/clock"
)

// recordRefusal counts a client whose TLS handshake has failed.
func (m *Member) recordRefusal(from net.Addr, err error) {
	reason, name := m.certs.client.Refusal(err)
	if reason == "" {
		return
	}
	failure := record.Failure{Reason: reason, Connection: true, Denied: true, User: name}
	m.features.Record.Calls.AddFailure(failure, func() *holdfastpb.ClientLoad {
		host, _, _ := net.SplitHostPort(from.String()) // empty for a Unix socket
		return &holdfastpb.ClientLoad{User: name, Address: host}
	})
}

// ownFindings is server.Options.Findings.
func (m *Member) ownFindings(status *pb.StatusResponse, metrics []*dto.MetricFamily) map[string]string {
	var members []*pb.Member
	for _, one := range m.node.Replica.Machine().Members() {
		members = append(members, &pb.Member{ID: uint64(one.ID), Name: one.Name, PeerURLs: one.PeerURLs})
	}
	details := &holdfastpb.MemberDetails{Certificates: m.shownCertificates(), Reasons: m.reasons()}
	return doctor.OwnFindings(m.config.Name, members, status, details, metrics)
}

// recordChanges records changes of members, alarms and so on until the member stops. It is called when the member has
// caught up, so that replayed entries do not count as news.
func (m *Member) recordChanges() {
	m.features.CaughtUp()
	last := m.recordedState()
	// A divergence or a damaged store shows during the start, and is news all the same.
	last.Quarantine, last.Divergence = "", ""
	compare := func() {
		now := m.recordedState()
		now.ReportChanges(last, m.features.Record.Report)
		last = now
	}
	compare()
	m.tasks.start(func(ctx context.Context) {
		clock.Every(ctx, m.node.Clock, time.Second, compare)
		compare()
	})
}

func (m *Member) recordedState() record.State {
	return record.State{Self: m.node.MemberID(), Members: m.node.Replica.Machine().Members(), Alarms: m.node.Alarms(),
		Version: m.node.Applied().MachineVersion, Quarantine: m.core.Guard().Quarantine(),
		Divergence: m.core.Guard().Divergence(), Revoked: m.certs.client.Revocations()}
}
