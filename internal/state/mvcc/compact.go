package mvcc

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// A compaction only raises the compacted revision. Each member then deletes the invisible data at its own pace ("local
// deleting"), beside the applier, the goroutine that applies committed entries. The history has a record for each
// change, numbered within its revision by sub. Backups and the audit may hold deleting back (Retain).

// historyPos is a place in the history, before the change with these numbers. As a cursor it stands
// for everything before it.
type historyPos struct {
	revision ident.Revision
	sub      uint32
}

func (p historyPos) before(q historyPos) bool {
	return p.revision < q.revision || p.revision == q.revision && p.sub < q.sub
}

func (p historyPos) key() []byte { return appendHistoryKey(nil, p.revision, p.sub) }

// compactProgress is the cursor of local deleting. It is written in the batches that delete, so a crash cannot separate
// the two (mvcc.V5):
//
//	version (1) | walked revision (8), sub (4) | dropped revision (8), sub (4) | done (8) | removed (8) | crc32c (4)
//
// All numbers are big endian.
type compactProgress struct {
	walked  historyPos     // the versions that earlier changes replaced are deleted
	dropped historyPos     // the history records of earlier changes are deleted
	done    ident.Revision // the last compacted revision whose deleting is finished
	removed int64          // number of versions deleted so far
}

const (
	progressVersion = 1
	progressLen     = 1 + 2*(8+4) + 8 + 8 + 4
)

var progressKey = store.AppendKey(nil, store.FamilyMeta, "mvcc/deleting")

func appendProgress(dst []byte, p compactProgress) []byte {
	start := len(dst)
	dst = append(dst, progressVersion)
	for _, at := range []historyPos{p.walked, p.dropped} {
		dst = binary.BigEndian.AppendUint64(dst, uint64(at.revision))
		dst = binary.BigEndian.AppendUint32(dst, at.sub)
	}
	dst = codec.AppendUint64s(dst, uint64(p.done), uint64(p.removed))
	return codec.SealFrom(dst, start)
}

func decodeProgress(b []byte) (compactProgress, error) {
	r := codec.Open(b, progressVersion)
	at := func() historyPos { return historyPos{ident.Revision(r.Uint64()), r.Uint32()} }
	p := compactProgress{at(), at(), ident.Revision(r.Uint64()), int64(r.Uint64())}
	return p, store.CheckRecord(&r, "the cursor of the compaction is damaged")
}

// readProgress reads the cursor. A store in which nothing was ever deleted has none.
func readProgress(r store.Reader) (compactProgress, error) {
	value, found, err := store.Get(r, progressKey, "read the cursor of the compaction")
	if !found {
		return compactProgress{done: NeverCompacted}, err
	}
	return decodeProgress(value)
}

// compactState is the state of local deleting. progress and written belong to the caller of
// CompactStep; the atomic fields may be read by any goroutine.
type compactState struct {
	progress compactProgress
	retained [retainOwners]atomic.Pointer[[]ident.Revision] // see Retain
	// removedAtMerge is the value of progress.removed when the family of versions was last
	// rewritten, or when the store was opened.
	removedAtMerge atomic.Int64
	triedToMerge   uint64 // the bytes of store.DB.Deletions when MakeRoom last merged, or tried to
	done           atomic.Int64
	walked         atomic.Int64
	dropped        atomic.Int64
	removed        atomic.Int64
}

func (d *compactState) open(db *store.DB) error {
	p, err := readProgress(db)
	d.removedAtMerge.Store(p.removed)
	d.setProgress(p)
	if p.walked.revision > max(p.done, 0)+1 {
		db.NoteInterruptedSweep()
	}
	return err
}

// setProgress sets the cursor after it has been committed, and copies it to the atomic fields for other goroutines.
func (d *compactState) setProgress(p compactProgress) {
	d.progress = p
	d.done.Store(int64(p.done))
	d.walked.Store(int64(p.walked.revision))
	d.dropped.Store(int64(p.dropped.revision))
	d.removed.Store(p.removed)
}

// DeletedRevision returns the compacted revision up to which local deleting is finished. The space of
// compactions up to it has been returned to the store.
func (s *Store) DeletedRevision() ident.Revision { return ident.Revision(s.compaction.done.Load()) }

// sweptRevision returns the revision up to which replaced versions are deleted. Unlike DeletedRevision it also moves
// while compactions arrive faster than they are finished.
func (s *Store) sweptRevision() ident.Revision {
	return max(ident.Revision(s.compaction.walked.Load())-1, s.DeletedRevision())
}

// Deletions are committed in small batches, because each batch of the applier waits for the batch
// before it. Ranges of the history are deleted rarely, because every new iterator must process the
// range deletions that are not in tables yet.
const (
	batchChanges = 50
	// dropChanges is how many processed revisions accumulate before their history records are deleted.
	dropChanges = 50_000
)

// CompactStep deletes what at most Options.StepChanges changes below the published compacted
// revision made invisible, and reports whether nothing is left to do.
//
// It scans the history and not the keys, so its cost is proportional to the number of changes. For
// each change at or below the compacted revision C it deletes the version that the change replaced,
// and the tombstone if the change was a delete. Then it deletes the history below C. The changes of
// C itself stay until the next compaction, because a watch may start at C.
//
// Readers and the applier do not wait for it. rest, if not nil, is called between the small batches of a step and may
// block. The error is a failure of the store. Only one goroutine may call CompactStep at a time.
func (s *Store) CompactStep(rest func()) (done bool, err error) {
	target := s.deletableRevision()
	if s.compaction.progress.done >= target {
		return true, nil
	}
	w := historyCompactor{progress: s.compaction.progress, target: target, end: historyPos{revision: max(target, 0) + 1}, from: s.historyFrom(max(target, 0))}
	w.it, err = s.db.NewIter(&pebble.IterOptions{LowerBound: w.progress.walked.key(), UpperBound: w.end.key()})
	if err != nil {
		return false, store.WrapRead("read the history for a compaction", err)
	}
	defer w.it.Close()
	if w.order, err = s.newOrderSearch(); err != nil {
		return false, err
	}
	defer w.order.close()
	w.more = w.it.First()
	b := s.db.NewBatch()
	defer b.Close()
	// The caller checks the disk's room between steps. With long keys, a step must not write more than a memtable.
	w.bytesLeft = int64(s.db.LevelBytes() / 4)
	for left := s.options.StepChanges; left > 0 && w.bytesLeft > 0 && w.progress.done < target; left -= batchChanges {
		b.Reset()
		bytesBefore := w.bytesLeft
		if err := w.remove(b, min(left, batchChanges)); err != nil {
			return false, store.WrapRead("compact the versions of keys", err)
		}
		if start, end := w.drop(); start != nil {
			if err := b.DeleteRange(start, end, nil); err != nil {
				return false, store.WrapRead("drop the history below a compaction", err)
			}
		}
		if err := b.Set(progressKey, appendProgress(nil, w.progress), nil); err != nil {
			return false, store.WrapRead("move the cursor of the compaction", err)
		}
		s.db.NoteDeletions(max(int64(b.Len()), bytesBefore-w.bytesLeft))
		if err := store.Commit(b); err != nil {
			return false, store.WrapRead("commit a step of the compaction", err)
		}
		s.compaction.setProgress(w.progress)
		if rest != nil {
			rest()
		}
	}
	return w.progress.done >= s.deletableRevision(), nil
}

// finalProgress returns the cursor for deleting everything up to target in one go, with removed left to the caller, and
// the bounds of the history to be deleted with it. start is nil if no history is to be deleted.
func (s *Store) finalProgress(target ident.Revision) (p compactProgress, start, end []byte) {
	w := historyCompactor{progress: s.compaction.progress, target: target, from: s.historyFrom(target)}
	w.progress.walked, w.progress.done = historyPos{revision: target + 1}, target
	start, end = w.drop()
	return w.progress, start, end
}

// historyCompactor scans the history up to a compacted revision.
type historyCompactor struct {
	it       *pebble.Iterator
	more     bool // the iterator stands on a change
	progress compactProgress
	target   ident.Revision
	end      historyPos
	from     ident.Revision // the first revision whose history stays
	order    *orderSearch
	key      []byte

	bytesLeft int64 // of the disk space that the deletions of this step may take
}

// remove adds to b the deletions for the next changes of the history, at most the given number: the version that each
// change replaced and, for a delete, its tombstone. It advances w.progress.
func (w *historyCompactor) remove(b *pebble.Batch, changes int) error {
	for ; w.more; w.more = w.it.Next() {
		c, err := changeAt(w.it)
		if err != nil {
			return err
		}
		if changes--; changes < 0 || w.bytesLeft <= 0 {
			w.progress.walked = c.at
			return nil
		}
		// A superseded change names the same previous version as the last change of its key in the revision.
		if c.superseded {
			continue
		}
		if c.previous > 0 {
			if err := w.removeVersion(b, c.key, c.previous); err != nil {
				return err
			}
		}
		if c.deleted {
			if err := w.removeVersion(b, c.key, c.at.revision); err != nil {
				return err
			}
		}
	}
	if err := w.it.Error(); err != nil {
		return err
	}
	w.progress.walked, w.progress.done = w.end, w.target
	return nil
}

// removeVersion deletes a version, and the record of its order within its revision if it has one.
func (w *historyCompactor) removeVersion(b *pebble.Batch, key []byte, rev ident.Revision) error {
	w.progress.removed++
	w.key = appendVersionKey(w.key[:0], key, rev)
	w.bytesLeft -= store.KeyWeight(len(w.key))
	if err := b.Delete(w.key, nil); err != nil {
		return err
	}
	record, err := w.order.find(w.key, rev)
	if record == nil {
		return err
	}
	w.bytesLeft -= store.KeyWeight(len(record))
	return b.Delete(record, nil)
}

// drop returns the key range of the history records that have been processed and may be deleted, and notes them as
// dropped. Those from revision w.from on stay. start is nil if there are none, or too few while more are to come: range
// deletions slow down readers.
func (w *historyCompactor) drop() (start, end []byte) {
	p := &w.progress
	to := p.walked
	if limit := (historyPos{revision: w.from}); limit.before(to) {
		to = limit
	}
	if !p.dropped.before(to) || p.done < w.target && to.revision-p.dropped.revision < dropChanges {
		return nil, nil
	}
	start, end = p.dropped.key(), to.key()
	p.dropped = to
	return start, end
}
