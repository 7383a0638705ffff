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

// A line is the archive's folder for one unbroken history. A base is a file with the whole state, and a part has
// changes. A view is a snapshot of the store; samples are the times, leases, users and roles of views not yet written.
// A mark is an id in the Raft log that ties files to a history. The spool holds parts locally during an outage.

// lineWriter is the state of the leader while it appends to a line.
type lineWriter struct {
	line      archive.Line
	mark      uint64 // that this member has put into the log since it leads
	at        archive.Point
	writtenAt time.Duration // when the last part was written
	samples   samples

	// See checkForeignWriter.
	first       archive.Point // where this member has begun
	checkedFile archive.File  // the parts up to this name were looked at
	checkedAt   time.Duration

	term ident.Term // of the last view; see checkStillPlain

	progress   archive.Progress // the last record of this member
	progressAt time.Duration

	spooling   bool // files go to the spool
	unverified bool // the line could not be read yet; see beginOffline
}

// A part has at most maxPart bytes of rows. If more has changed, several parts are written. If one
// revision alone has changed more, it is left out, and a new base follows.
const maxPart = 64 << 20

// errLarge means that the changes do not fit into one part.
var errLarge = errors.New("too much has changed at once")

// write writes what has changed since the last part. last says that the member stops.
func (a *Archiver) write(ctx context.Context, last bool) error {
	if a.lineWriter == nil {
		if err := a.begin(ctx); err != nil {
			return err
		}
	}
	t := a.lineWriter
	v, err := a.openView(ctx)
	if err != nil {
		return err
	}
	taken := false
	defer func() {
		if !taken {
			v.close()
		}
	}()
	if _, leading := a.Node.ClusterTime(); !leading {
		return nil
	}
	if err := a.observe(t, v); err != nil {
		return err
	}
	if last && a.outage.active && a.Spool != nil {
		return a.spoolView(ctx, t, v) // the samples would be lost
	}
	if t.unverified {
		err = a.verifyLine(ctx)
	} else {
		err = a.checkStillPlain(ctx, t, v)
	}
	if err == nil {
		err = a.writeView(ctx, t, v)
	}
	if err == nil {
		err = a.writeProgress(ctx, t, v, last)
	}
	switch {
	case err == nil:
		taken = a.offerView(t, v)
	case a.lineWriter != nil && a.shouldSpool() && (a.spooledAt == 0 || a.Clock.Now()-a.spooledAt >= spoolInterval):
		_ = a.spoolView(ctx, t, v) // it has logged the failure
	}
	return err
}

// writeProgress records, if that is due, how far the line reaches, so that lost files show. The archive has all of v.
func (a *Archiver) writeProgress(ctx context.Context, t *lineWriter, v *view, last bool) error {
	now, before := a.Clock.Now(), t.progress
	idle := now-t.writtenAt >= a.Interval/2 // no part was written just now
	due := before == archive.Progress{} || last || now-t.progressAt >= archive.ProgressInterval ||
		idle && before.End != t.at && now-t.progressAt >= archive.ProgressDelay
	if !due || t.at.Index == 0 || a.spoolPending() {
		return nil
	}
	p := archive.Progress{End: t.at, Wall: v.wall, Writer: a.writerID()}
	if err := t.line.WriteProgress(ctx, p, a.maintenance.updateExpected(nil, archive.Point{})); err != nil {
		return err
	}
	if t.progress, t.progressAt = p, now; before != (archive.Progress{}) && (before.End != p.End || !before.Wall.Equal(p.Wall)) {
		_ = t.line.RemoveProgress(ctx, before) // maintenance tries again, and reports a failure
	}
	return nil
}

// proposeMark proposes a backup mark, once for each leadership. The cluster keeps only a few marks, and users' backups need theirs.
func (a *Archiver) proposeMark(ctx context.Context) error {
	if a.mark != 0 {
		return nil
	}
	mark, err := a.Node.MarkBackup(ctx)
	if err != nil {
		return fmt.Errorf("put a mark for the archive into the log: %w", err)
	}
	a.mark = mark
	return nil
}

// begin sets a.lineWriter. It continues the line whose end is in this store's past, unless that was abandoned, and
// otherwise begins a new one. During a long outage it continues the saved line in the spool.
func (a *Archiver) begin(ctx context.Context) error {
	if err := a.drainSpool(ctx); err != nil && !a.shouldSpool() && !errors.Is(err, errNoEncryptedLine) { // what this member has kept is the end of the line
		return err
	}
	// With its mark the store knows those of all leaders before.
	if err := a.proposeMark(ctx); err != nil {
		return err
	}
	f, err := a.findLine(ctx)
	if err == nil && f.line.ObjectStore == nil {
		err = a.checkMounted(ctx)
	}
	if err != nil && a.shouldSpool() {
		if failed := a.beginOffline(ctx); failed != nil || a.lineWriter != nil {
			return failed
		}
	}
	if err != nil {
		return err
	}
	_, leaving, err := a.readLocal(abandonKey)
	if err != nil {
		return err
	}
	t := &lineWriter{line: f.line, mark: a.mark, at: f.end.Point}
	if own := f.line.Folder == archive.LineFolder(a.mark); !f.continues || leaving && !own {
		if err := a.checkCanEncrypt(ctx, &f); err != nil {
			return err
		}
		if own || f.line.ObjectStore != nil && !leaving && a.attemptedMark != a.mark {
			// The line needs a name of its own. And a member that no longer leads may take the files of the next leader for those
			// of a copy: a new mark shows that.
			a.mark = 0
			if err := a.proposeMark(ctx); err != nil {
				return err
			}
			if again, err := a.findLine(ctx); err != nil || again.continues {
				return cmp.Or(err, errors.New("another member has written the archive meanwhile"))
			}
			t.mark = a.mark
		}
		a.attemptedMark = t.mark // if the first base fails, the next try is in the same folder
		if err := a.beginLine(ctx, t, &f); err != nil {
			return err
		}
	}
	if err := a.takeOver(ctx, t); err != nil {
		return err
	}
	if leaving {
		if err := a.updateStore(func(db *store.DB) error { return errors.Join(db.Delete(abandonKey, pebble.NoSync), db.Flush()) }); err != nil {
			return err
		}
	}
	a.lineWriter = t
	return nil
}

// takeOver makes this member the writer of a line, and adopts the spans that the last writer recorded as restorable.
func (a *Archiver) takeOver(ctx context.Context, t *lineWriter) error {
	_, expected, err := t.line.ExpectedSpans(ctx)
	if err := errors.Join(ignoreUnusable(err), a.saveLine(t.line)); err != nil {
		return err
	}
	a.maintenance.setExpected(expected)
	t.first, t.checkedAt = t.at, a.Clock.Now()
	t.checkedFile = archive.File{After: t.at, Until: t.at}
	a.writing.Store(&t.line)
	a.triggerMaintenance() // the leader before may have left something undone
	return nil
}

// smallBase is the size of the live data up to which the first base is written before anything else.
const smallBase = 16 << 20

// beginLine begins a new line at the present state. before is the line that the store was part of, if one is known.
func (a *Archiver) beginLine(ctx context.Context, t *lineWriter, before *lineMatch) error {
	follows, restored, err := a.predecessor(before)
	if err != nil {
		return err
	}
	v, err := a.openView(ctx)
	if err != nil {
		return err
	}
	defer v.close()
	t.line, t.at = archive.Line{ObjectStore: a.ObjectStore, Folder: archive.LineFolder(t.mark), Keys: a.keys}, v.point()
	origin := archive.Origin{Cluster: a.Node.ClusterID(), Began: v.wall, Revision: v.applied.Revision, Follows: follows}
	if err := a.writeAbout(ctx, a.ObjectStore, t.line.Folder); err != nil {
		return err
	}
	if a.keys != nil {
		if err := t.line.Encrypt(ctx); err != nil {
			return err
		}
	}
	if restored > 0 {
		if err := t.line.WriteRestoredRevision(ctx, restored); err != nil {
			return err
		}
	}
	if err := t.line.WriteOrigin(ctx, origin); err != nil {
		return err
	}
	a.Logger.Info("starting a new line of the archive", zap.String("archive", a.Location), zap.String("line", t.line.Folder), zap.String("follows", origin.Follows),
		zap.Bool("encrypted", t.line.Encrypted()))
	if v.applied.LiveBytes > smallBase {
		return nil // maintenance writes the base, while changes are already written
	}
	_, err = a.writeBase(ctx, &t.line, v)
	return err
}

// predecessor returns the folder of the line that a new one follows, or "". If the store was restored from that line, it also
// returns to which revision.
func (a *Archiver) predecessor(found *lineMatch) (folder string, restored ident.Revision, err error) {
	saved, savedErr := a.savedLine()
	source, _, sourceErr := a.readLocal(archive.RestoredKey)
	number, _, numberErr := a.readLocal(archive.RestoredRevisionKey)
	if folder = cmp.Or(found.line.Folder, saved, string(source)); found.empty { // its beginning has failed, so readers may not know it
		folder = cmp.Or(saved, string(source), folder)
	}
	if revision, err := strconv.ParseInt(string(number), 10, 64); err == nil && folder == string(source) {
		restored = ident.Revision(revision)
	}
	return folder, restored, errors.Join(savedErr, sourceErr, numberErr)
}

// writeAbout writes the file "about" into the folder of a line. That creates the folder if it is missing.
func (a *Archiver) writeAbout(ctx context.Context, place objstore.Store, folder string) error {
	text := fmt.Sprintf("This folder holds what the Holdfast cluster %v has stored.\nDo not change anything in it. \"holdfast restore\" makes a new cluster of it.\n",
		a.Node.ClusterID())
	return place.Put(ctx, folder+"/about", []byte(text))
}

// probe finds out whether the archive can be written although there is nothing new.
func (a *Archiver) probe(ctx context.Context, t *lineWriter) error {
	if err := a.checkMounted(ctx); err != nil {
		return err
	}
	return a.writeAbout(ctx, a.ObjectStore, t.line.Folder)
}

// leaveGap skips the changes up to a revision. No file may span the gap: the spool of another member may fill it. Otherwise a base
// follows. Readers know by the index 0 that the writer has left the gap.
func (a *Archiver) leaveGap(t *lineWriter, to ident.Revision, why error) {
	a.Metrics.gaps.Inc()
	a.Logger.Warn("the archive has a gap until its next base", zap.Int64("after-revision", int64(t.at.Revision)), zap.Int64("revision", int64(to)), zap.Error(why))
	t.at, t.samples = archive.Point{Revision: to}, samples{}
	a.skippedTo.Store(int64(to))
	a.setProblem(problemRestore, fmt.Errorf("the last state cannot be restored until a new base is written: %w", why))
	a.triggerMaintenance()
}

// observe adds a view to the samples. It first leaves a gap if a compaction has deleted changes not yet written.
func (a *Archiver) observe(t *lineWriter, v *view) error {
	if v.completeFrom > t.at.Revision+1 {
		a.leaveGap(t, v.completeFrom, errors.New("changes were compacted before this member could archive them"))
	}
	return t.samples.add(v, t.at, a.Clock.Now(), 3*a.Interval)
}

// writeView writes the samples, of which v is the latest, in as many parts as it takes.
func (a *Archiver) writeView(ctx context.Context, t *lineWriter, v *view) error {
	until, now := v.point(), a.Clock.Now()
	trying := a.outage.active && !t.spooling // only what was written shows that the archive is back
	idle := len(t.samples.list) == 0 && t.writtenAt != 0 && now-t.writtenAt < idleInterval && !a.viewWanted.Load()
	if !t.at.Before(until) || idle && !trying {
		if trying {
			if err := a.probe(ctx, t); err != nil {
				return err
			}
		}
		a.advance(t, archive.Moment{Wall: v.wall, Point: t.at})
		return nil
	}
	// A copy finds the line of a busy cluster ahead of itself, and keeps out. So the look is mainly needed after a pause.
	if !t.spooling && (now-t.writtenAt > 2*a.Interval && now-t.checkedAt > a.Interval || now-t.checkedAt > 30*a.Interval) {
		if err := a.checkForeignWriter(ctx, t); err != nil {
			return err
		}
	}
	for t.at.Before(until) {
		rows, to, err := a.collectRows(ctx, v, t.at.Revision, until.Revision)
		switch {
		case errors.Is(err, errLarge), errors.Is(err, mvcc.ErrHistoryGone):
			a.leaveGap(t, until.Revision, err)
			return nil
		case err != nil:
			return err
		}
		moments, others := t.samples.upTo(v, t.at, to)
		end := moments[len(moments)-1]
		if err := a.writePart(ctx, t, v, end.Point, moments, append(rows, others...)); err != nil {
			return err
		}
		t.at = end.Point
		t.samples.written(end)
		a.advance(t, end)
	}
	t.writtenAt = a.Clock.Now()
	return nil
}

// collectRows returns the versions of keys that were made after one revision and up to another, or up to an
// earlier one if they are too many. Most often the node remembers them.
func (a *Archiver) collectRows(ctx context.Context, v *view, after, until ident.Revision) (rows []archive.Row, to ident.Revision, err error) {
	if events, ok := a.Recent.take(after, until); ok {
		return rowsFromEvents(events), until, nil
	}
	return rowsFromStore(ctx, v, after, until, a.PartBytes)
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
func rowsFromStore(ctx context.Context, v *view, after, until ident.Revision, maxBytes int) (rows []archive.Row, to ident.Revision, err error) {
	for to = until; ; to = after + (to-after)/2 {
		rows = rows[:0]
		size := 0
		err = mvcc.NewVersions(ctx, v, after, to, func(prefix []byte, rev ident.Revision, row []byte) error {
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

// writePart writes rows, with their authors and times, as the part from t.at to until, into the archive or the spool.
func (a *Archiver) writePart(ctx context.Context, t *lineWriter, v *view, until archive.Point, moments []archive.Moment, rows []archive.Row) error {
	if err := a.addAuthors(v, rows); err != nil {
		return err
	}
	// A cluster forgets old marks, and a leader may outlast its own.
	marks, err := machine.ReadBackups(v)
	if err != nil {
		return err
	}
	mark := t.mark
	if n := len(marks); n > 0 && marks[n-1].Revision <= until.Revision {
		mark = marks[n-1].ID
	}
	archive.Sort(rows)
	var b bytes.Buffer
	w := archive.NewWriter(&b, archive.Head{Level: archive.Part, MachineVersion: v.applied.MachineVersion, Mark: mark, After: t.at}, moments)
	for i := range rows {
		if err := w.Add(&rows[i]); err != nil {
			return err
		}
	}
	if _, err := w.Close(); err != nil {
		return err
	}
	f := archive.File{Level: archive.Part, After: t.at, Until: until, Unique: a.uniqueSuffix()}
	if err := a.put(ctx, t, t.line.Path(&f), b.Bytes()); err != nil || t.spooling {
		return err
	}
	a.Metrics.bytes.Add(float64(b.Len()))
	a.parts.Add(1)
	return nil
}
