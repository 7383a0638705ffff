package daemon

import (
	"context"
	"time"

	"holdfast/internal/api/server"
	"holdfast/internal/cluster/node"
	"holdfast/internal/config"
	"holdfast/internal/feature/diagnose/record"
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

// recordChanges records changes of members, alarms and so on until the member stops. It is called when the member has
// caught up, so that replayed entries do not count as news.
func (m *Member) recordChanges() {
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
		node.Every(ctx, m.node.Clock, time.Second, compare)
		compare()
	})
}

func (m *Member) recordedState() record.State {
	return record.State{Self: m.node.MemberID(), Members: m.node.Replica.Machine().Members(), Alarms: m.node.Alarms(),
		Version: m.node.Applied().MachineVersion, Quarantine: m.core.Guard().Quarantine(),
		Divergence: m.core.Guard().Divergence()}
}
