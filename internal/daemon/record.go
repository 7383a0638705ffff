package daemon

import (
	"context"
	"net"
	"time"

	dto "github.com/prometheus/client_model/go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/api/server"
	"holdfast/internal/config"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/metric"
	"holdfast/internal/state/machine"
)

// startRecord begins to write the record of events and load. It takes an eighth of the disk's reserve, because it
// goes on writing when the store has to stop.
func (m *Member) startRecord() {
	size := min(int64(config.DiskReserve(m.core.DiskBytes())/8), record.MaxBytes)
	m.record.Start(record.Config{FS: m.core.Files(), Path: m.core.Dir().RecordDir(), MaxBytes: size,
		Release: server.Version, NameOf: m.nameOf, Logger: m.logger.Named("record")})
	metric.Collect(m.registry, m.record.ReportMetrics)
}

// nameOf returns what events call a member.
func (m *Member) nameOf(id ident.MemberID) string {
	if id == m.node.MemberID() {
		return m.config.Name
	}
	for _, one := range m.node.Replica.Machine().AllMembers() {
		if one.ID == id && record.NameOf(one) != "" {
			return record.NameOf(one)
		}
	}
	return "member " + id.String()
}

// recordExpiries is called for each applied batch. Entries of earlier terms are left out: a start may replay them.
func (m *Member) recordExpiries(p *machine.Pending) {
	if p.LeaseCounts().Expired == 0 {
		return
	}
	if s := m.node.Status(); s.Leading && s.Term == p.Applied().Position.Term {
		m.record.Calls.AddExpiries(p)
	}
}

// staleDeletions is the age of the entries with which a follower catches up. Their deletions would look like a burst.
const staleDeletions = time.Minute

// recordDeletions is called for each applied batch.
func (m *Member) recordDeletions(p *machine.Pending) {
	for _, d := range p.Deletions() {
		if m.recording.Load() && (time.Since(time.Unix(0, d.Wall)) < staleDeletions || m.node.Status().Leading) {
			m.record.Calls.AddDeletion(d)
		}
	}
}

// recordRefusal counts a client whose TLS handshake has failed.
func (m *Member) recordRefusal(from net.Addr, err error) {
	reason, name := m.certs.client.Refusal(err)
	if reason == "" {
		return
	}
	failure := record.Failure{Reason: reason, Connection: true, Denied: true, User: name}
	m.record.Calls.AddFailure(failure, func() *holdfastpb.ClientLoad {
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
	details := &holdfastpb.MemberDetails{Certificates: m.shownCertificates()}
	return doctor.OwnFindings(m.config.Name, members, status, details, metrics)
}

// recordChanges records changes of members, alarms and so on until the member stops. It is called when the member has
// caught up, so that replayed entries do not count as news.
func (m *Member) recordChanges() {
	m.recording.Store(true)
	last := m.recordedState()
	// A divergence or a damaged store shows during the start, and is news all the same.
	last.Quarantine, last.Divergence = "", ""
	compare := func() {
		now := m.recordedState()
		now.ReportChanges(last, m.record.Report)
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
