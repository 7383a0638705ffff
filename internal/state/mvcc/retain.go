package mvcc

import "holdfast/internal/lib/ident"

// RetainOwner names a reader that needs data which compactions would delete. The owners are incremental backups, the
// audit log and the archive (the continuous backup). The owner decides what is kept. Reads below the compacted revision
// are still refused.
type RetainOwner uint8

const (
	// ForBackups and ForAudit keep the history records after a revision, but not the values. A
	// revision is given up when a compaction is ahead of it by more revisions than there are live
	// keys, and by more than minRetainedRevisions. DropNames overrides ForBackups.
	ForBackups RetainOwner = iota
	ForAudit
	// ForArchive keeps every version that a read above a revision needs, without a limit.
	ForArchive
	retainOwners
)

// Retain replaces the revisions after which compactions keep data for owner. They must ascend, and
// the caller must not change them afterwards. Revision 0 keeps nothing. Any goroutine may call it.
func (s *Store) Retain(owner RetainOwner, after ...ident.Revision) {
	s.compaction.retained[owner].Store(&after)
}

// retainedAfter returns the lowest revision, at least limit, after which owner has asked to keep compacted data. The
// result is at most ceiling, and is ceiling if there is no such request.
func (s *Store) retainedAfter(owner RetainOwner, limit, ceiling ident.Revision) ident.Revision {
	if revisions := s.compaction.retained[owner].Load(); revisions != nil {
		for _, after := range *revisions {
			if after > 0 && after >= limit {
				return min(after, ceiling)
			}
		}
	}
	return ceiling
}

// minRetainedRevisions is the number of revisions for which history is kept on request, however few live
// keys there are.
const minRetainedRevisions = 1 << 20

// historyFrom returns the first revision whose history a compaction to target keeps: target, or an earlier one that a
// backup or the audit still needs.
func (s *Store) historyFrom(target ident.Revision) ident.Revision {
	limit := target - ident.Revision(max(minRetainedRevisions, s.Counts().LiveKeys))
	return 1 + min(s.retainedAfter(ForBackups, limit, target-1), s.retainedAfter(ForAudit, limit, target-1))
}

// deletableRevision returns the revision up to which compacted versions may be deleted: the compacted revision, unless
// the archive is behind it.
func (s *Store) deletableRevision() ident.Revision {
	return s.retainedAfter(ForArchive, 0, s.Compacted())
}
