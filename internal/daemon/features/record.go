package features

import (
	"time"

	"holdfast/internal/config"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/metric"
	"holdfast/internal/state/machine"
)

// OpenRecord creates the record of events and load. It keeps events in memory until StartRecord. The member must have
// its name.
func (s *Set) OpenRecord() { s.Record = record.New(s.config.Name) }

// StartRecord begins to write the record, after OpenCore. The record takes an eighth of the disk's reserve, because it
// goes on writing when the store has to stop.
func (s *Set) StartRecord(release string) {
	size := min(int64(config.DiskReserve(s.core.DiskBytes())/8), record.MaxBytes)
	s.Record.Start(record.Config{FS: s.core.Files(), Path: s.core.Dir().RecordDir(), MaxBytes: size,
		Release: release, NameOf: s.nameOf, Logger: s.logger.Named("record")})
	metric.Collect(s.registerer, s.Record.ReportMetrics)
}

// CaughtUp is called when the member has caught up, so that what it applies from now on is news.
func (s *Set) CaughtUp() { s.caughtUp.Store(true) }

// nameOf returns what events call a member.
func (s *Set) nameOf(id ident.MemberID) string {
	if id == s.core.Node().MemberID() {
		return s.config.Name
	}
	for _, one := range s.core.Node().Replica.Machine().AllMembers() {
		if one.ID == id && record.NameOf(one) != "" {
			return record.NameOf(one)
		}
	}
	return "member " + id.String()
}

// recordExpiries is called for each applied batch. Entries of earlier terms are left out: a start may replay them.
func (s *Set) recordExpiries(p *machine.Pending) {
	if p.LeaseCounts().Expired == 0 {
		return
	}
	if now := s.core.Node().Status(); now.Leading && now.Term == p.Applied().Position.Term {
		s.Record.Calls.AddExpiries(p)
	}
}

// staleDeletions is the age of the entries with which a follower catches up. Their deletions would look like a burst.
const staleDeletions = time.Minute

// recordDeletions is called for each applied batch.
func (s *Set) recordDeletions(p *machine.Pending) {
	if !s.caughtUp.Load() {
		return
	}
	for _, d := range p.Deletions() {
		if time.Since(time.Unix(0, d.Wall)) < staleDeletions || s.core.Node().Status().Leading {
			s.Record.Calls.AddDeletion(d)
		}
	}
}
