package archiver

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/wakeup"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// timelineWriter is the state of the leader while it appends to a timeline.
type timelineWriter struct {
	timeline  archive.Timeline
	end       archive.Position // of the last segment
	writtenAt time.Duration    // when the last segment was written
	pending   pendingPoints
	// previousID is the backup ID of the timeline's last file, for a member that could commit none of its own.
	previousID uint64

	// See checkForeignWriter.
	start       archive.Position // where this member has begun
	checkedFile archive.File     // the segments up to this name were looked at
	checkedAt   time.Duration

	term ident.Term // of the last snapshot; see checkStillPlain

	progress   archive.Progress // the last record of this member
	progressAt time.Duration

	spooling   bool // files go to the spool
	unverified bool // the timeline could not be read yet; see beginOffline
}

// A segment has at most maxSegmentBytes bytes of rows. If more has changed, several segments are written. If one
// revision alone has changed more, it gets a segment of its own, into which its rows are streamed.
const maxSegmentBytes = 64 << 20

// errLarge means that the changes do not fit into one segment.
var errLarge = errors.New("too much has changed at once")

// write archives what has changed since the last segment. During a long outage the changes go to the spool on the local disk
// instead, and the error is still returned. stopping says that the member shuts down, so that it waits for no
// confirmation (T9), and spools without delay.
func (a *Archiver) write(ctx context.Context, stopping bool) error {
	if a.timelineWriter == nil {
		if err := a.begin(ctx); err != nil {
			return err
		}
	}
	w := a.timelineWriter
	var snap *snapshot
	var err error
	if stopping {
		snap, err = a.takeSnapshot()
	} else {
		snap, err = a.openSnapshot(ctx)
	}
	if _, leading := a.Node.ClusterTime(); errors.Is(err, errUnconfirmed) && !leading {
		return nil // that is no failure of the archive
	} else if err != nil {
		return err
	}
	handedOver := false
	defer func() {
		if !handedOver {
			snap.close()
		}
	}()
	if _, leading := a.Node.ClusterTime(); !leading && !stopping {
		return nil
	}
	if err := a.addRestorePoint(w, snap); err != nil {
		return err
	}
	if stopping && a.outage.active && a.Spool != nil {
		return a.spoolChanges(ctx, w, snap) // the pending restore points would be lost
	}
	if err = a.archiveChanges(ctx, w, snap, stopping); err == nil {
		handedOver = !stopping && a.offerSnapshot(w, snap)
	} else if a.timelineWriter != nil && a.spoolDue() {
		_ = a.spoolChanges(ctx, w, snap) // it has logged the failure
	}
	return err
}

// archiveChanges checks that this member may still add to its timeline, and writes segments and a progress record to it.
func (a *Archiver) archiveChanges(ctx context.Context, w *timelineWriter, snap *snapshot, stopping bool) (err error) {
	if w.unverified {
		err = a.verifyTimeline(ctx)
	} else {
		err = a.checkStillPlain(ctx, w, snap)
	}
	if err != nil {
		return err
	}
	if err := a.writeChanges(ctx, w, snap); err != nil {
		return err
	}
	return a.writeProgress(ctx, w, snap, stopping)
}

// writeProgress records how far the timeline reaches, so that a reader notices if its last files are lost, and removes the
// previous record. It does so at first, at shutdown, every ProgressInterval, and soon after the cluster falls idle. The archive
// must have all of snap.
func (a *Archiver) writeProgress(ctx context.Context, w *timelineWriter, snap *snapshot, stopping bool) error {
	now, before := a.Clock.Now(), w.progress
	idle := now-w.writtenAt >= a.Interval/2 // no segment was written just now
	due := before == archive.Progress{} || stopping || now-w.progressAt >= archive.ProgressInterval ||
		idle && before.End != w.end && now-w.progressAt >= archive.ProgressDelay
	if !due || w.end.Index == 0 || a.spoolPending() { // with the index 0, w.end is the end of a gap and not of a file
		return nil
	}
	p := archive.Progress{End: w.end, Time: snap.takenAt, Writer: a.writerID()}
	if err := w.timeline.WriteProgress(ctx, p, a.maintenance.updateExpected(nil, archive.Position{})); err != nil {
		return err
	}
	if w.progress, w.progressAt = p, now; before != (archive.Progress{}) && (before.End != p.End || !before.Time.Equal(p.Time)) {
		_ = w.timeline.RemoveProgress(ctx, before) // maintenance tries again, and reports a failure
	}
	return nil
}

// probe finds out whether the archive can be written although there is nothing new.
func (a *Archiver) probe(ctx context.Context, w *timelineWriter) error {
	if err := a.checkMounted(ctx); err != nil {
		return err
	}
	return a.writeAbout(ctx, a.ObjectStore, w.timeline.Folder)
}

// leaveGap skips the changes up to a revision. No file may span the gap: the spool of another member may fill it. Otherwise a base backup
// follows. Readers know by the index 0 that the writer has left the gap.
func (a *Archiver) leaveGap(w *timelineWriter, to ident.Revision, why error) {
	a.Metrics.gaps.Inc()
	a.Logger.Warn("the archive has a gap until its next base", zap.Int64("after-revision", int64(w.end.Revision)), zap.Int64("revision", int64(to)), zap.Error(why))
	w.end, w.pending = archive.Position{Revision: to}, pendingPoints{}
	a.skippedTo.Store(int64(to))
	a.setProblem(problemRestore, fmt.Errorf("the last state cannot be restored until a new base is written: %w", why))
	wakeup.Signal(a.wakeMaintenance)
}

// addRestorePoint adds the restore point of a snapshot to the pending ones. It first leaves a gap if a compaction has deleted
// changes that are not written yet.
func (a *Archiver) addRestorePoint(w *timelineWriter, snap *snapshot) error {
	if snap.completeFrom > w.end.Revision+1 {
		a.leaveGap(w, snap.completeFrom, errors.New("changes were compacted before this member could archive them"))
	}
	return w.pending.add(snap, w.end, a.Clock.Wall(), a.Clock.Now(), 3*a.Interval)
}

// writeChanges writes everything up to a snapshot, to the archive or to the spool. If only the log index has advanced, it writes
// a segment only once in idleInterval. Now and then it first checks that no other cluster has written into the timeline.
func (a *Archiver) writeChanges(ctx context.Context, w *timelineWriter, snap *snapshot) error {
	sinceWrite, sinceCheck := a.Clock.Now()-w.writtenAt, a.Clock.Now()-w.checkedAt
	retrying := a.outage.active && !w.spooling // only a write shows that the archive is back
	idle := len(w.pending.list) == 0 && w.writtenAt != 0 && sinceWrite < idleInterval && !a.snapshotWanted.Load()
	if !w.end.Before(snap.position()) || idle && !retrying {
		if retrying {
			if err := a.probe(ctx, w); err != nil {
				return err
			}
		}
		a.advance(w, archive.RestorePoint{Time: snap.takenAt, Position: w.end})
		return nil
	}
	// A copy of a member finds the timeline of a busy cluster ahead of itself, and keeps out. So the check is mainly needed after a pause.
	if !w.spooling && (sinceWrite > 2*a.Interval && sinceCheck > a.Interval || sinceCheck > 30*a.Interval) {
		if err := a.checkForeignWriter(ctx, w); err != nil {
			return err
		}
	}
	return a.writeSegments(ctx, w, snap)
}

// writeSegments writes the changes up to a snapshot in as many segments as it takes. It leaves a gap if it cannot get them.
func (a *Archiver) writeSegments(ctx context.Context, w *timelineWriter, snap *snapshot) error {
	for w.end.Before(snap.position()) {
		versions, lastRevision, err := a.collectVersions(ctx, snap, w.end.Revision)
		large := errors.Is(err, errLarge)
		if errors.Is(err, mvcc.ErrHistoryGone) {
			a.leaveGap(w, snap.applied.Revision, err)
			return nil
		} else if err != nil && !large {
			return err
		}
		if err := a.addAuthors(snap, versions); err != nil {
			return err
		}
		points, leaseAndAuthRows := w.pending.upTo(snap, w.end, lastRevision)
		if err := a.writeSegment(ctx, w, snap, points, append(versions, leaseAndAuthRows...), large); err != nil {
			return err
		}
		end := points[len(points)-1]
		w.end = end.Position
		w.pending.written(end)
		a.advance(w, end)
	}
	w.writtenAt = a.Clock.Now()
	return nil
}

// collectVersions returns the versions of keys that were made after a revision and up to last. last is the snapshot's revision if
// they fit into a segment; otherwise the range is halved until they do. They come from the buffer of recent changes if that has
// them all, else from the store. The error errLarge means that the single revision last does not fit.
func (a *Archiver) collectVersions(ctx context.Context, snap *snapshot, after ident.Revision) (rows []archive.Row, last ident.Revision, err error) {
	last = snap.applied.Revision
	if events, ok := a.Recent.take(after, last); ok {
		return rowsFromEvents(events), last, nil
	}
	for {
		if rows, err = rowsFromStore(ctx, snap, after, last, a.SegmentBytes); !errors.Is(err, errLarge) {
			return rows, last, err
		}
		if last == after+1 {
			return nil, last, err
		}
		overflow := ident.Revision(rows[len(rows)-1].At) // it may be a large revision, which should not be read again and again
		last = max(after+1, min(after+(last-after)/2, overflow-1))
	}
}

// rowsFromEvents converts events to rows. Of several changes of a key in one revision, the last one counts.
func rowsFromEvents(events []mvcc.Event) []archive.Row {
	rows := make([]archive.Row, 0, len(events))
	changedAt := make(map[string]ident.Revision, len(events)) // the earliest revision of each key so far
	for _, e := range slices.Backward(events) {
		key := string(e.Row.Key())
		if changedAt[key] == e.Revision {
			continue
		}
		changedAt[key] = e.Revision
		r := archive.Row{Key: store.AppendKey(nil, store.FamilyVersion, key), At: uint64(e.Revision), Deleted: e.Deleted}
		if !e.Deleted {
			r.Record = e.Row.Encoded
		}
		rows = append(rows, r)
	}
	return rows
}

// rowsFromStore reads the versions of keys that were made after one revision and up to another. The error is errLarge if
// they have more than maxBytes; rows then ends with the first that does not fit.
func rowsFromStore(ctx context.Context, snap *snapshot, after, last ident.Revision, maxBytes int) (rows []archive.Row, err error) {
	size := 0
	err = mvcc.NewVersions(ctx, snap, after, last, func(key []byte, rev ident.Revision, record []byte) error {
		b := slices.Concat(key, record)
		rows = append(rows, archive.Row{Key: b[:len(key):len(key)], At: uint64(rev), Record: b[len(key):], Deleted: record == nil})
		if size += len(key) + len(record) + rowOverhead; size > maxBytes {
			return errLarge
		}
		return nil
	})
	return rows, err
}

// writeSegment writes rows as the segment from w.end to the last of the restore points, into the archive or the spool.
// large says that the segment has one revision, whose versions are not among rows.
func (a *Archiver) writeSegment(ctx context.Context, w *timelineWriter, snap *snapshot, points []archive.RestorePoint, rows []archive.Row, large bool) error {
	f := archive.File{Level: archive.Segment, Start: w.end, End: points[len(points)-1].Position}
	f.Times = archive.TimeRangeOf(points)
	header := archive.Header{Level: archive.Segment, MachineVersion: snap.applied.MachineVersion, Start: w.end,
		BackupID: cmp.Or(w.previousID, a.backupID)}
	// A store recognizes its files by the backup ID in the header, but remembers only the last few IDs. So prefer the
	// latest to this leader's own, unless it was committed after the end of the file.
	backups, err := machine.ReadBackups(snap)
	if err != nil {
		return err
	}
	if n := len(backups); n > 0 && backups[n-1].Revision <= f.End.Revision {
		header.BackupID = backups[n-1].ID
	}
	write := func(out io.Writer) (int64, error) {
		file := archive.NewWriter(out, header, points)
		err := file.AddAll(rows)
		if err == nil && large { // versions sort after leases, users and roles
			err = a.streamRevision(ctx, snap, f.End.Revision, file)
		}
		if err != nil {
			return 0, err
		}
		return file.Close()
	}
	if large && !w.spooling { // the spool must know the size first
		_, err := a.upload(ctx, &w.timeline, f, write)
		return err
	}
	var content bytes.Buffer
	if _, err := write(&content); err != nil {
		return err
	}
	f.Unique = a.uniqueSuffix()
	if err := a.put(ctx, w, w.timeline.Path(&f), content.Bytes()); err != nil || w.spooling {
		return err
	}
	a.Metrics.bytes.Add(float64(content.Len()))
	a.segments.Add(1)
	return nil
}

// streamRevision adds the versions of one revision to a file, without holding them in memory.
func (a *Archiver) streamRevision(ctx context.Context, snap *snapshot, revision ident.Revision, file *archive.Writer) error {
	rows := []archive.Row{{At: uint64(revision)}} // all have the same time and author
	if err := a.addAuthors(snap, rows); err != nil {
		return err
	}
	row := &rows[0]
	return mvcc.SortedVersions(ctx, snap, revision, func(key, record []byte) error {
		row.Key, row.Record, row.Deleted = key, record, record == nil
		return file.Add(row)
	})
}
