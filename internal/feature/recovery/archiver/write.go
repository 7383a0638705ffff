package archiver

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.uber.org/zap"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// A timeline is the archive's folder for one unbroken history. A base backup is a file with the whole state, and a segment has
// changes. A snapshot is a snapshot of the store; pending restore points are the times, leases, users and roles of snapshots not yet written.
// A backup ID is an id in the Raft log that ties files to a history. The spool holds segments locally during an outage.

// timelineWriter is the state of the leader while it appends to a timeline.
type timelineWriter struct {
	timeline  archive.Timeline
	backupID  uint64 // that this member has put into the log since it leads
	end       archive.Position
	writtenAt time.Duration // when the last segment was written
	pending   pendingPoints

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
// revision alone has changed more, it is left out, and a new base backup follows.
const maxSegmentBytes = 64 << 20

// errLarge means that the changes do not fit into one segment.
var errLarge = errors.New("too much has changed at once")

// write writes what has changed since the last segment. last says that the member stops.
func (a *Archiver) write(ctx context.Context, last bool) error {
	if a.timelineWriter == nil {
		if err := a.begin(ctx); err != nil {
			return err
		}
	}
	w := a.timelineWriter
	snap, err := a.openSnapshot(ctx)
	if err != nil {
		return err
	}
	taken := false
	defer func() {
		if !taken {
			snap.close()
		}
	}()
	if _, leading := a.Node.ClusterTime(); !leading {
		return nil
	}
	if err := a.observe(w, snap); err != nil {
		return err
	}
	if last && a.outage.active && a.Spool != nil {
		return a.spoolChanges(ctx, w, snap) // the pending restore points would be lost
	}
	if w.unverified {
		err = a.verifyTimeline(ctx)
	} else {
		err = a.checkStillPlain(ctx, w, snap)
	}
	if err == nil {
		err = a.writeChanges(ctx, w, snap)
	}
	if err == nil {
		err = a.writeProgress(ctx, w, snap, last)
	}
	switch {
	case err == nil:
		taken = a.offerSnapshot(w, snap)
	case a.timelineWriter != nil && a.shouldSpool() && (a.spooledAt == 0 || a.Clock.Now()-a.spooledAt >= spoolInterval):
		_ = a.spoolChanges(ctx, w, snap) // it has logged the failure
	}
	return err
}

// writeProgress records, if that is due, how far the timeline reaches, so that lost files show. The archive has all of v.
func (a *Archiver) writeProgress(ctx context.Context, w *timelineWriter, snap *snapshot, last bool) error {
	now, before := a.Clock.Now(), w.progress
	idle := now-w.writtenAt >= a.Interval/2 // no segment was written just now
	due := before == archive.Progress{} || last || now-w.progressAt >= archive.ProgressInterval ||
		idle && before.End != w.end && now-w.progressAt >= archive.ProgressDelay
	if !due || w.end.Index == 0 || a.spoolPending() {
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

// proposeBackupID proposes a backup ID, once for each leadership. The cluster keeps only a few backup IDs, and users' backups need theirs.
func (a *Archiver) proposeBackupID(ctx context.Context) error {
	if a.backupID != 0 {
		return nil
	}
	backupID, err := a.Node.MarkBackup(ctx)
	if err != nil {
		return fmt.Errorf("put a mark for the archive into the log: %w", err)
	}
	a.backupID = backupID
	return nil
}

// begin sets a.timelineWriter. It continues the timeline whose end is in this store's past, unless that was abandoned, and
// otherwise begins a new one. During a long outage it continues the saved timeline in the spool.
func (a *Archiver) begin(ctx context.Context) error {
	if err := a.drainSpool(ctx); err != nil && !a.shouldSpool() && !errors.Is(err, errNoEncryptedTimeline) { // what this member has kept is the end of the timeline
		return err
	}
	// With its backup ID the store knows those of all leaders before.
	if err := a.proposeBackupID(ctx); err != nil {
		return err
	}
	match, err := a.findTimeline(ctx)
	if err == nil && match.timeline.ObjectStore == nil {
		err = a.checkMounted(ctx)
	}
	if err != nil && a.shouldSpool() {
		if failed := a.beginOffline(ctx); failed != nil || a.timelineWriter != nil {
			return failed
		}
	}
	if err != nil {
		return err
	}
	_, abandoned, err := a.readLocal(abandonKey)
	if err != nil {
		return err
	}
	w := &timelineWriter{timeline: match.timeline, backupID: a.backupID, end: match.end.Position}
	if own := match.timeline.Folder == archive.TimelineFolder(a.backupID); !match.continues || abandoned && !own {
		if err := a.checkCanEncrypt(ctx, &match); err != nil {
			return err
		}
		if own || match.timeline.ObjectStore != nil && !abandoned && a.attemptedBackupID != a.backupID {
			// The timeline needs a name of its own. And a member that no longer leads may take the files of the next leader for those
			// of a copy: a new backup ID shows that.
			a.backupID = 0
			if err := a.proposeBackupID(ctx); err != nil {
				return err
			}
			if again, err := a.findTimeline(ctx); err != nil || again.continues {
				return cmp.Or(err, errors.New("another member has written the archive meanwhile"))
			}
			w.backupID = a.backupID
		}
		a.attemptedBackupID = w.backupID // if the first base backup fails, the next try is in the same folder
		if err := a.beginTimeline(ctx, w, &match); err != nil {
			return err
		}
	}
	if err := a.takeOver(ctx, w); err != nil {
		return err
	}
	if abandoned {
		if err := a.updateStore(func(db *store.DB) error { return errors.Join(db.Delete(abandonKey, pebble.NoSync), db.Flush()) }); err != nil {
			return err
		}
	}
	a.timelineWriter = w
	return nil
}

// takeOver makes this member the writer of a timeline, and adopts the ranges that the last writer recorded as restorable.
func (a *Archiver) takeOver(ctx context.Context, w *timelineWriter) error {
	_, expected, err := w.timeline.ExpectedRanges(ctx)
	if err := errors.Join(ignoreUnusable(err), a.saveTimeline(w.timeline)); err != nil {
		return err
	}
	a.maintenance.setExpected(expected)
	w.start, w.checkedAt = w.end, a.Clock.Now()
	w.checkedFile = archive.File{Start: w.end, End: w.end}
	a.writing.Store(&w.timeline)
	a.triggerMaintenance() // the leader before may have left something undone
	return nil
}

// smallStoreBytes is the size of the live data up to which the first base backup is written before anything else.
const smallStoreBytes = 16 << 20

// beginTimeline begins a new timeline at the present state. before is the timeline that the store was part of, if one is known.
func (a *Archiver) beginTimeline(ctx context.Context, w *timelineWriter, before *timelineMatch) error {
	parent, restored, err := a.parentTimeline(before)
	if err != nil {
		return err
	}
	snap, err := a.openSnapshot(ctx)
	if err != nil {
		return err
	}
	defer snap.close()
	w.timeline, w.end = archive.Timeline{ObjectStore: a.ObjectStore, Folder: archive.TimelineFolder(w.backupID), Keys: a.keys}, snap.position()
	origin := archive.Origin{Cluster: a.Node.ClusterID(), Began: snap.takenAt, Revision: snap.applied.Revision, Parent: parent}
	if err := a.writeAbout(ctx, a.ObjectStore, w.timeline.Folder); err != nil {
		return err
	}
	if a.keys != nil {
		if err := w.timeline.Encrypt(ctx); err != nil {
			return err
		}
	}
	if restored > 0 {
		if err := w.timeline.WriteRestoredRevision(ctx, restored); err != nil {
			return err
		}
	}
	if err := w.timeline.WriteOrigin(ctx, origin); err != nil {
		return err
	}
	a.Logger.Info("starting a new line of the archive", zap.String("archive", a.Location), zap.String("line", w.timeline.Folder), zap.String("follows", origin.Parent),
		zap.Bool("encrypted", w.timeline.Encrypted()))
	if snap.applied.LiveBytes > smallStoreBytes {
		return nil // maintenance writes the base backup, while changes are already written
	}
	_, err = a.writeBaseBackup(ctx, &w.timeline, snap)
	return err
}

// predecessor returns the folder of the timeline that a new one follows, or "". If the store was restored from that timeline, it also
// returns to which revision.
func (a *Archiver) parentTimeline(found *timelineMatch) (folder string, restored ident.Revision, err error) {
	saved, savedErr := a.savedFolder()
	source, _, sourceErr := a.readLocal(archive.RestoredKey)
	number, _, numberErr := a.readLocal(archive.RestoredRevisionKey)
	if folder = cmp.Or(found.timeline.Folder, saved, string(source)); found.empty { // its beginning has failed, so readers may not know it
		folder = cmp.Or(saved, string(source), folder)
	}
	if revision, err := strconv.ParseInt(string(number), 10, 64); err == nil && folder == string(source) {
		restored = ident.Revision(revision)
	}
	return folder, restored, errors.Join(savedErr, sourceErr, numberErr)
}

// writeAbout writes the file "about" into the folder of a timeline. That creates the folder if it is missing.
func (a *Archiver) writeAbout(ctx context.Context, place objstore.Store, folder string) error {
	text := fmt.Sprintf("This folder holds what the Holdfast cluster %v has stored.\nDo not change anything in it. \"holdfast restore\" makes a new cluster of it.\n",
		a.Node.ClusterID())
	return place.Put(ctx, folder+"/about", []byte(text))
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
	a.triggerMaintenance()
}

// observe adds a snapshot to the pending restore points. It first leaves a gap if a compaction has deleted changes not yet written.
func (a *Archiver) observe(w *timelineWriter, snap *snapshot) error {
	if snap.completeFrom > w.end.Revision+1 {
		a.leaveGap(w, snap.completeFrom, errors.New("changes were compacted before this member could archive them"))
	}
	return w.pending.add(snap, w.end, a.Clock.Now(), 3*a.Interval)
}

// writeChanges writes the pending restore points, of which v is the latest, in as many segments as it takes.
func (a *Archiver) writeChanges(ctx context.Context, w *timelineWriter, snap *snapshot) error {
	until, now := snap.position(), a.Clock.Now()
	trying := a.outage.active && !w.spooling // only what was written shows that the archive is back
	idle := len(w.pending.list) == 0 && w.writtenAt != 0 && now-w.writtenAt < idleInterval && !a.snapshotWanted.Load()
	if !w.end.Before(until) || idle && !trying {
		if trying {
			if err := a.probe(ctx, w); err != nil {
				return err
			}
		}
		a.advance(w, archive.RestorePoint{Time: snap.takenAt, Position: w.end})
		return nil
	}
	// A copy finds the timeline of a busy cluster ahead of itself, and keeps out. So the look is mainly needed after a pause.
	if !w.spooling && (now-w.writtenAt > 2*a.Interval && now-w.checkedAt > a.Interval || now-w.checkedAt > 30*a.Interval) {
		if err := a.checkForeignWriter(ctx, w); err != nil {
			return err
		}
	}
	for w.end.Before(until) {
		rows, to, err := a.collectRows(ctx, snap, w.end.Revision, until.Revision)
		switch {
		case errors.Is(err, errLarge), errors.Is(err, mvcc.ErrHistoryGone):
			a.leaveGap(w, until.Revision, err)
			return nil
		case err != nil:
			return err
		}
		points, others := w.pending.upTo(snap, w.end, to)
		end := points[len(points)-1]
		if err := a.writeSegment(ctx, w, snap, end.Position, points, append(rows, others...)); err != nil {
			return err
		}
		w.end = end.Position
		w.pending.written(end)
		a.advance(w, end)
	}
	w.writtenAt = a.Clock.Now()
	return nil
}

// collectRows returns the versions of keys that were made after one revision and up to another, or up to an
// earlier one if they are too many. Most often the node remembers them.
func (a *Archiver) collectRows(ctx context.Context, snap *snapshot, after, until ident.Revision) (rows []archive.Row, to ident.Revision, err error) {
	if events, ok := a.Recent.take(after, until); ok {
		return rowsFromEvents(events), until, nil
	}
	return rowsFromStore(ctx, snap, after, until, a.SegmentBytes)
}

// rowsFromEvents converts events to rows. Of several changes of a key in one revision, the last one counts.
func rowsFromEvents(events []mvcc.Event) []archive.Row {
	rows := make([]archive.Row, 0, len(events))
	for len(events) > 0 {
		n := 1
		for n < len(events) && events[n].Revision == events[0].Revision {
			n++
		}
		var last map[string]int // where each key has its last change
		if n > 1 {
			last = make(map[string]int, n)
			for i := range events[:n] {
				last[string(events[i].Row.Key())] = i
			}
		}
		for i := range events[:n] {
			e := &events[i]
			if last != nil && last[string(e.Row.Key())] != i {
				continue
			}
			r := archive.Row{Key: store.AppendKey(nil, store.FamilyVersion, string(e.Row.Key())), At: uint64(e.Revision), Deleted: e.Deleted}
			if !e.Deleted {
				r.Record = e.Row.Encoded
			}
			rows = append(rows, r)
		}
		events = events[n:]
	}
	return rows
}

// rowsFromStore reads the versions of keys that were made after one revision and up to another, or up to an
// earlier one if they are too many.
func rowsFromStore(ctx context.Context, snap *snapshot, after, until ident.Revision, maxBytes int) (rows []archive.Row, to ident.Revision, err error) {
	for to = until; ; to = after + (to-after)/2 {
		rows = rows[:0]
		size := 0
		err = mvcc.NewVersions(ctx, snap, after, to, func(prefix []byte, rev ident.Revision, row []byte) error {
			const overhead = 100 // of a row in memory
			if size += len(prefix) + len(row) + overhead; size > maxBytes {
				return errLarge
			}
			b := append(append(make([]byte, 0, len(prefix)+len(row)), prefix...), row...)
			rows = append(rows, archive.Row{Key: b[:len(prefix):len(prefix)], At: uint64(rev), Record: b[len(prefix):], Deleted: row == nil})
			return nil
		})
		if !errors.Is(err, errLarge) || to <= after+1 {
			return rows, to, err
		}
	}
}

// writeSegment writes rows, with their authors and times, as the segment from t.at to until, into the archive or the spool.
func (a *Archiver) writeSegment(ctx context.Context, t *timelineWriter, snap *snapshot, until archive.Position, points []archive.RestorePoint, rows []archive.Row) error {
	if err := a.addAuthors(snap, rows); err != nil {
		return err
	}
	// A cluster forgets old backup IDs, and a leader may outlast its own.
	backups, err := machine.ReadBackups(snap)
	if err != nil {
		return err
	}
	backupID := t.backupID
	if n := len(backups); n > 0 && backups[n-1].Revision <= until.Revision {
		backupID = backups[n-1].ID
	}
	archive.Sort(rows)
	var b bytes.Buffer
	w := archive.NewWriter(&b, archive.Header{Level: archive.Segment, MachineVersion: snap.applied.MachineVersion, BackupID: backupID, Start: t.end}, points)
	for i := range rows {
		if err := w.Add(&rows[i]); err != nil {
			return err
		}
	}
	if _, err := w.Close(); err != nil {
		return err
	}
	f := archive.File{Level: archive.Segment, Start: t.end, End: until, Unique: a.uniqueSuffix()}
	if err := a.put(ctx, t, t.timeline.Path(&f), b.Bytes()); err != nil || t.spooling {
		return err
	}
	a.Metrics.bytes.Add(float64(b.Len()))
	a.segments.Add(1)
	return nil
}
