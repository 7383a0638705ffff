package archiver

import (
	"cmp"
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
)

// A restore test runs once a day. It reads one state from the archive as a restore does, and compares it with the store
// record by record. That needs no disk.

const restoreTestInterval = 24 * time.Hour

var errArchiveDiffers = errors.New("the archive differs from the store")

// runRestoreTestIfDue compares, once a day, a state read from the archive with the store, and records the result in the timeline.
// After a failed test it writes a new base backup. An error that says nothing about the archive's content, such as an outage, is
// returned and not recorded.
func (a *Archiver) runRestoreTestIfDue(ctx context.Context, timeline *archive.Timeline) error {
	last, tried, err := timeline.LastRestoreTest(ctx)
	if archive.IgnoreUnusable(err) != nil {
		return err
	}
	if tried {
		a.Metrics.setRestoreTest(last)
		if a.Clock.Wall().Sub(last.Time).Abs() < restoreTestInterval {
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
	test := archive.RestoreTest{Time: a.Clock.Wall(), Revision: snap.applied.Revision, Took: a.Clock.Now() - began}
	a.markUnusable(err)
	for _, wrong := range []error{errArchiveDiffers, archive.ErrDamaged, archive.ErrNewer, archive.ErrGap, archive.ErrEmpty, archive.ErrOutOfRange} {
		if errors.Is(err, wrong) {
			test.Failure = err.Error()
		}
	}
	if err != nil && test.Failure == "" {
		return fmt.Errorf("run the archive's trial restore: %w", err)
	}
	a.Metrics.setRestoreTest(test)
	if test.Failure != "" {
		a.Logger.Error("the archive has failed its daily trial restore; writing a new base", zap.String("archive", a.Location), zap.String("line", timeline.Folder),
			zap.Int64("revision", int64(test.Revision)), zap.String("failure", test.Failure))
		if err := a.replaceFailedHistory(ctx, timeline, err); err != nil {
			return fmt.Errorf("write a base: %w", err)
		}
	}
	return timeline.WriteRestoreTest(ctx, test)
}

// replaceFailedHistory writes a base backup after a failed restore test, so that later states can be restored again.
func (a *Archiver) replaceFailedHistory(ctx context.Context, timeline *archive.Timeline, failure error) error {
	a.setProblem(problemRestore, fmt.Errorf("it has failed its trial, and needs a new base: %w", failure))
	files, err := timeline.Files(ctx)
	if err == nil {
		_, err = a.renewBaseBackup(ctx, timeline, files)
	}
	if a.maintenance.restoreTestFailed = err != nil; err == nil {
		a.setProblem(problemRestore, nil)
	}
	return err
}

// awaitArchivedSnapshot returns a snapshot at which a segment ends, at the index least or later. Only there do archive and
// store have the same leases. It returns nil if the writer has none in time. The caller closes the snapshot.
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

// offerSnapshot passes a snapshot that was just archived to a restore test or a base backup, if one waits for it.
// It reports whether one has taken it, and so will close it.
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

// restoreTestFiles returns the files that lead to the snapshot. If the last test has passed, they begin with a base backup
// from before that test, so that every segment is tested.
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
	files, err := timeline.Files(ctx)
	if err != nil {
		return err
	}
	files = a.maintenance.usable(files)
	plan := archive.Plan{Timeline: *timeline, Target: archive.ResolvedTarget{Revision: snap.applied.Revision, Index: snap.applied.Position.Index}}
	if plan.Files, err = snap.restoreTestFiles(files, last); err != nil {
		return err
	}
	if newest := archive.BaseBackups(files)[0]; newest != plan.Files[0] { // a restore would begin with this one
		if err := timeline.CheckFile(ctx, &newest); err != nil {
			return err
		}
	}
	var readErr error
	next, stop := iter.Pull(func(yield func(*archive.Row) bool) {
		readErr = plan.VisitState(ctx, func(r *archive.Row) error {
			if !yield(r) {
				return context.Canceled // the comparison has ended early
			}
			return nil
		})
	})
	defer stop()
	c := comparison{next: next, differences: map[byte]int{}}
	if c.archived, _ = next(); readErr != nil {
		return readErr
	}
	if err := a.eachRow(ctx, snap, c.add); err != nil {
		return err
	}
	for c.archived != nil {
		c.differs(nil, c.archived)
	}
	return cmp.Or(readErr, c.result(snap.applied.Revision))
}
