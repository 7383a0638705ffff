package mvcc

import (
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// The history records that outlive a compaction are called names here, because they hold the names of changed keys and
// no values. Incremental backups need them. They are optional data: a member that is short of space deletes them.

// namesEnd returns the revision before which DropNames deletes the history. What a watch, the archive or the audit
// file still needs lies behind it.
func (s *Store) namesEnd() ident.Revision {
	d := &s.compaction
	end := ident.Revision(d.done.Load())
	// A sweep that is under way has no use for what it has passed, but deletes it as rarely as drop does.
	if walked := d.walked.Load(); walked-d.dropped.Load() >= dropChanges {
		end = ident.Revision(walked)
	}
	end = min(end, s.deletableRevision())
	return 1 + s.retainedAfter(ForAudit, 0, end-1)
}

// HasNames reports whether DropNames would delete anything.
func (s *Store) HasNames() bool { return int64(s.namesEnd()) > s.compaction.dropped.Load() }

// DropNames deletes the history that compactions have kept for backups. It writes a few bytes, so it needs no room.
//
// No backup can miss a change through that. The cursor moves in the batch that deletes, and ChangedSince checks it in
// the view that it reads. DropNames belongs to the caller of CompactStep. The error is a failure of the store.
func (s *Store) DropNames() error {
	p, end := s.compaction.progress, historyPos{revision: s.namesEnd()}
	if end.revision <= p.dropped.revision {
		return nil
	}
	b := s.db.NewBatch()
	defer b.Close()
	err := b.DeleteRange(p.dropped.key(), end.key(), nil)
	if p.dropped = end; err == nil {
		err = b.Set(progressKey, appendProgress(nil, p), nil)
	}
	if err == nil {
		err = store.Commit(b)
	}
	if err != nil {
		return store.WrapRead("delete the names that were kept for backups", err)
	}
	s.compaction.setProgress(p)
	return s.MeasureDropped()
}

// NamesBytes estimates the disk space of the history that has outlived compactions. It reads the indexes of some
// tables. The error is a failure of the store.
func (s *Store) NamesBytes() (int64, error) {
	from := historyPos{revision: ident.Revision(s.compaction.dropped.Load())}
	to := historyPos{revision: s.DeletedRevision()}
	if !from.before(to) {
		return 0, nil
	}
	bytes, err := s.db.EstimateDiskUsage(from.key(), to.key())
	return int64(bytes), store.WrapRead("measure the names that are kept for backups", err)
}
