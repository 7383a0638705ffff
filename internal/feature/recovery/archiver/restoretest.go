package archiver

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
)

// A restore test runs once a day: the state at one restore point is read from the archive as a restore reads it, and compared with the
// store record by record. That needs no disk. A snapshot is a snapshot of the store. A base backup is a file with the whole
// state, a segment one with changes, and a timeline their folder. The spool holds segments that are not uploaded yet.

const restoreTestInterval = 24 * time.Hour

var errArchiveDiffers = errors.New("the archive differs from the store")

// runRestoreTestIfDue runs the daily test restore. After a failure it writes a new base backup, so that later states can be restored again.
func (a *Archiver) runRestoreTestIfDue(ctx context.Context, timeline *archive.Timeline) error {
	last, tried, err := timeline.LastRestoreTest(ctx)
	if ignoreUnusable(err) != nil {
		return err
	}
	if tried {
		a.Metrics.setRestoreTest(last)
		if a.Clock.Wall().Sub(last.Time) < restoreTestInterval {
			return nil
		}
	}
	snap, err := a.awaitArchivedSnapshot(ctx, 0)
	if snap == nil || err != nil {
		return err // the next run tries again
	}
	defer snap.close()
	began := a.Clock.Now()
	err = a.compareWithArchive(ctx, timeline, snap, last)
	t := archive.RestoreTest{Time: a.Clock.Wall(), Revision: snap.applied.Revision, Took: a.Clock.Now() - began}
	a.markUnusable(err)
	for _, wrong := range []error{errArchiveDiffers, archive.ErrDamaged, archive.ErrNewer, archive.ErrGap, archive.ErrEmpty, archive.ErrOutOfRange} {
		if errors.Is(err, wrong) {
			t.Failure = err.Error()
		}
	}
	if err != nil && t.Failure == "" {
		return fmt.Errorf("run the archive's trial restore: %w", err)
	}
	a.Metrics.setRestoreTest(t)
	if t.Failure != "" {
		a.Logger.Error("the archive has failed its daily trial restore; writing a new base", zap.String("archive", a.Location), zap.String("line", timeline.Folder),
			zap.Int64("revision", int64(t.Revision)), zap.String("failure", t.Failure))
		a.setProblem(problemRestore, fmt.Errorf("it has failed its trial, and needs a new base: %w", err))
		files, err := timeline.Files(ctx)
		if err == nil {
			_, err = a.renewBaseBackup(ctx, timeline, files)
		}
		if a.maintenance.restoreTestFailed = err != nil; err != nil {
			return fmt.Errorf("write a base: %w", err)
		}
		a.setProblem(problemRestore, nil)
	}
	return timeline.WriteRestoreTest(ctx, t)
}

// awaitArchivedSnapshot returns a snapshot with which a segment ends, at an index or later, or nil if there is none in time: only then can the
// archive and the store be the same to the last lease.
func (a *Archiver) awaitArchivedSnapshot(ctx context.Context, least ident.Index) (*snapshot, error) {
	a.snapshotWanted.Store(true)
	defer a.snapshotWanted.Store(false)
	timer := a.Clock.NewTimer(max(30*a.Interval, confirmTimeout))
	defer timer.Stop()
	for {
		select {
		case snap := <-a.archivedSnapshots:
			if snap.applied.Position.Index >= least {
				return snap, nil
			}
			snap.close()
		case <-timer.C():
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// offerSnapshot passes a snapshot that was just written to a restore test or a base backup, if one waits for it.
func (a *Archiver) offerSnapshot(w *timelineWriter, snap *snapshot) bool {
	if a.spoolPending() || w.end != snap.position() { // something is in the spool, or missing
		return false
	}
	select {
	case a.archivedSnapshots <- snap:
		return true
	default:
		return false
	}
}

// restoreTestFiles returns the files that a restore test reads. It begins at the base backup where the one before has ended, if that has succeeded. So each
// change is tried once.
func (snap *snapshot) restoreTestFiles(files []archive.File, last archive.RestoreTest) ([]archive.File, error) {
	until := func(end archive.Position) []archive.File {
		return slices.DeleteFunc(slices.Clone(files), func(f archive.File) bool { return f.Level == archive.BaseBackup && end.Before(f.End) })
	}
	if last.Failure == "" {
		if chain, err := archive.FilesTo(until(archive.Position{Revision: last.Revision, Index: math.MaxUint64}), snap.position()); err == nil {
			return chain, nil // otherwise there was a gap, which was reported
		}
	}
	return archive.FilesTo(until(snap.position()), snap.position())
}

// compareWithArchive compares the state in the archive with a snapshot that awaitArchivedSnapshot has returned.
func (a *Archiver) compareWithArchive(ctx context.Context, timeline *archive.Timeline, snap *snapshot, last archive.RestoreTest) error {
	throttle := a.newThrottle(ctx)
	defer throttle.timer.Stop()
	files, err := timeline.Files(ctx)
	if err != nil {
		return err
	}
	chain, err := snap.restoreTestFiles(a.maintenance.usable(files), last)
	if err != nil {
		return err
	}
	if newest := archive.BaseBackups(a.maintenance.usable(files))[0]; newest != chain[0] { // a restore would begin with this one
		if err := timeline.CheckFile(ctx, &newest); err != nil {
			return err
		}
	}
	readers, err := timeline.OpenAll(ctx, chain)
	if err != nil {
		return err
	}
	var failed error
	next, stop := iter.Pull(func(yield func(*archive.Row) bool) {
		target := archive.ResolvedTarget{Revision: snap.applied.Revision, Index: snap.applied.Position.Index}
		failed = archive.VisitState(archive.NewMerge(readers), target, func(r *archive.Row) error {
			if !yield(r) {
				return errArchiveDiffers // the store could not be read
			}
			return throttle.pause()
		})
	})
	defer stop()
	c := comparison{next: next}
	c.archived, c.more = next()
	if err := eachRecord(snap, func(key, value []byte) { c.add(&archive.Row{Key: key, Record: value}) }); err != nil {
		return err
	}
	err = mvcc.LatestVersions(ctx, snap, snap.applied.Revision, func(prefix []byte, rev ident.Revision, row []byte) error {
		c.add(&archive.Row{Key: prefix, At: uint64(rev), Record: row})
		return throttle.pause()
	})
	if err != nil {
		return err
	}
	for c.more {
		c.differs(nil, c.archived)
	}
	if failed != nil {
		return failed
	}
	return c.result(snap.applied.Revision)
}
