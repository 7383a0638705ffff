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

// A trial runs once a day: the state at one moment is read from the archive as a restore reads it, and compared with the
// store record by record. That needs no disk. A view is a snapshot of the store. A base is a file with the whole
// state, a part one with changes, and a line their folder. The spool holds parts that are not uploaded yet.

const trialInterval = 24 * time.Hour

var errTrial = errors.New("the archive differs from the store")

// runTrialIfDue runs the daily test restore. After a failure it writes a new base, so that later states can be restored again.
func (a *Archiver) runTrialIfDue(ctx context.Context, line *archive.Line) error {
	last, tried, err := line.LastTrial(ctx)
	if ignoreUnusable(err) != nil {
		return err
	}
	if tried {
		a.Metrics.setTrial(last)
		if a.Clock.Wall().Sub(last.Time) < trialInterval {
			return nil
		}
	}
	v, err := a.archivedView(ctx, 0)
	if v == nil || err != nil {
		return err // the next run tries again
	}
	defer v.close()
	began := a.Clock.Now()
	err = a.compareWithArchive(ctx, line, v, last)
	t := archive.Trial{Time: a.Clock.Wall(), Revision: v.applied.Revision, Took: a.Clock.Now() - began}
	a.markUnusable(err)
	for _, wrong := range []error{errTrial, archive.ErrDamaged, archive.ErrNewer, archive.ErrGap, archive.ErrEmpty, archive.ErrOutOfRange} {
		if errors.Is(err, wrong) {
			t.Failure = err.Error()
		}
	}
	if err != nil && t.Failure == "" {
		return fmt.Errorf("run the archive's trial restore: %w", err)
	}
	a.Metrics.setTrial(t)
	if t.Failure != "" {
		a.Logger.Error("the archive has failed its daily trial restore; writing a new base", zap.String("archive", a.Location), zap.String("line", line.Folder),
			zap.Int64("revision", int64(t.Revision)), zap.String("failure", t.Failure))
		a.setProblem(problemRestore, fmt.Errorf("it has failed its trial, and needs a new base: %w", err))
		files, err := line.Files(ctx)
		if err == nil {
			_, err = a.renewBase(ctx, line, files)
		}
		if a.maintenance.trialFailed = err != nil; err != nil {
			return fmt.Errorf("write a base: %w", err)
		}
		a.setProblem(problemRestore, nil)
	}
	return line.WriteTrial(ctx, t)
}

// archivedView returns a view with which a part ends, at an index or later, or nil if there is none in time: only then can the
// archive and the store be the same to the last lease.
func (a *Archiver) archivedView(ctx context.Context, least ident.Index) (*view, error) {
	a.viewWanted.Store(true)
	defer a.viewWanted.Store(false)
	timer := a.Clock.NewTimer(max(30*a.Interval, confirmTimeout))
	defer timer.Stop()
	for {
		select {
		case v := <-a.archivedViews:
			if v.applied.Position.Index >= least {
				return v, nil
			}
			v.close()
		case <-timer.C():
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// offerView passes a view that was just written to a trial or a base, if one waits for it.
func (a *Archiver) offerView(t *lineWriter, v *view) bool {
	if a.spoolPending() || t.at != v.point() { // something is in the spool, or missing
		return false
	}
	select {
	case a.archivedViews <- v:
		return true
	default:
		return false
	}
}

// trialFiles returns the files that a trial reads. It begins at the base where the one before has ended, if that has succeeded. So each
// change is tried once.
func (v *view) trialFiles(files []archive.File, last archive.Trial) ([]archive.File, error) {
	until := func(end archive.Point) []archive.File {
		return slices.DeleteFunc(slices.Clone(files), func(f archive.File) bool { return f.Level == archive.Base && end.Before(f.Until) })
	}
	if last.Failure == "" {
		if chain, err := archive.FilesTo(until(archive.Point{Revision: last.Revision, Index: math.MaxUint64}), v.point()); err == nil {
			return chain, nil // otherwise there was a gap, which was reported
		}
	}
	return archive.FilesTo(until(v.point()), v.point())
}

// compareWithArchive compares the state in the archive with a view that archivedView has returned.
func (a *Archiver) compareWithArchive(ctx context.Context, line *archive.Line, v *view, last archive.Trial) error {
	p := a.newThrottle(ctx)
	defer p.timer.Stop()
	files, err := line.Files(ctx)
	if err != nil {
		return err
	}
	chain, err := v.trialFiles(a.maintenance.usable(files), last)
	if err != nil {
		return err
	}
	if newest := archive.Bases(a.maintenance.usable(files))[0]; newest != chain[0] { // a restore would begin with this one
		if err := line.CheckFile(ctx, &newest); err != nil {
			return err
		}
	}
	readers, err := line.OpenAll(ctx, chain)
	if err != nil {
		return err
	}
	var failed error
	next, stop := iter.Pull(func(yield func(*archive.Row) bool) {
		target := archive.Target{Revision: v.applied.Revision, Index: v.applied.Position.Index}
		failed = archive.VisitState(archive.NewMerge(readers), target, func(r *archive.Row) error {
			if !yield(r) {
				return errTrial // the store could not be read
			}
			return p.pause()
		})
	})
	defer stop()
	c := comparison{next: next}
	c.archived, c.more = next()
	if err := eachRecord(v, func(key, value []byte) { c.add(&archive.Row{Key: key, Record: value}) }); err != nil {
		return err
	}
	err = mvcc.LatestVersions(ctx, v, v.applied.Revision, func(prefix []byte, rev ident.Revision, row []byte) error {
		c.add(&archive.Row{Key: prefix, At: uint64(rev), Record: row})
		return p.pause()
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
	return c.result(v.applied.Revision)
}
