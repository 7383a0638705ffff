package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
)

// Maintenance works on a line, the archive's folder for one cluster's history. A base is a file with the
// whole state, and a part has the changes of about a second. A trial is a test restore. Progress records say
// how far the line should reach, so that lost files are noticed.

const maxMaintenanceInterval = 10 * time.Minute

// maintenanceState is kept between runs of maintenance. A new leader can derive it again.
type maintenanceState struct {
	unusable        []archive.File
	checked         map[archive.File]bool // the files after the last base that were read back
	trialFailed     bool                  // a trial has failed, and no base has followed yet
	lines           []archive.Line        // at the last survey
	summarizedAt    time.Duration
	otherLineActive bool // another line had been written shortly before

	mu       sync.Mutex
	expected []archive.Span // what the line has had and should still have
}

// usable returns the files that are not known to be unusable.
func (t *maintenanceState) usable(files []archive.File) []archive.File {
	return archive.Without(files, t.unusable...)
}

// setExpected takes over the restorable spans that the previous writer has recorded.
func (t *maintenanceState) setExpected(spans []archive.Span) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expected = spans
}

// updateExpected adds restorable spans, drops what lies before a point, and returns the result. Any goroutine may call it.
func (t *maintenanceState) updateExpected(spans []archive.Span, from archive.Point) []archive.Span {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expected = archive.Union(slices.Concat(t.expected, spans), from)
	return t.expected
}

// runMaintenance does what is not urgent for the line that this member writes: it merges files, writes
// bases, and removes files.
func (a *Archiver) runMaintenance(ctx context.Context) {
	ticker := a.Clock.NewTicker(10 * a.Interval)
	defer ticker.Stop()
	failed := false
	var maintainedAt, checkedAt time.Duration
	var parts int64 // a.parts at the last maintenance
	for {
		urgent := false
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		case <-a.wakeMaintenance:
			urgent = true
		}
		// What waits in the spool comes first: without it the archive seems to have a gap.
		urgent = urgent || a.spoolPending()
		if err := a.drainSpool(ctx); err != nil {
			a.setProblem(problemDrain, err)
			continue
		}
		a.setProblem(problemDrain, nil)
		line, now := a.writing.Load(), a.Clock.Now()
		if line == nil {
			continue
		}
		if urgent || now-checkedAt >= archive.ProgressInterval {
			checkedAt = now
			a.checkShared(ctx, line)
		}
		// A list of all files is expensive, so it is made only when files can be merged.
		if !urgent && !failed && a.parts.Load()-parts < int64(a.FanIn) && now-maintainedAt < maxMaintenanceInterval {
			continue
		}
		maintainedAt, parts = now, a.parts.Load()
		err := a.maintain(ctx, line)
		switch {
		case ctx.Err() != nil:
		case err == nil:
			a.setProblem(problemMaintenance, nil)
		case failed:
			a.setProblem(problemMaintenance, fmt.Errorf("its files cannot be merged or cleaned up: %w", err))
		default:
			a.Logger.Warn("could not merge or clean up the archive's files; will retry", zap.String("archive", a.Location), zap.Error(err))
		}
		failed = err != nil
	}
}

// checkShared reports another cluster that writes into the same place.
func (a *Archiver) checkShared(ctx context.Context, line *archive.Line) {
	t := &a.maintenance
	lines, err := archive.Lines(ctx, a.ObjectStore, a.keys)
	if !line.Encrypted() && slices.ContainsFunc(lines, isEncrypted) {
		a.sawEncrypted.Store(true)
	}
	same := slices.EqualFunc(lines, t.lines, func(a, b archive.Line) bool { return a.Folder == b.Folder })
	if err != nil || same && !t.otherLineActive && (len(lines) == 1 || a.Clock.Now()-t.summarizedAt < maxMaintenanceInterval) {
		return // the writer reports an archive that cannot be reached
	}
	all, err := archive.Summarize(ctx, a.ObjectStore, a.keys)
	if err != nil {
		return
	}
	t.lines, t.summarizedAt = lines, a.Clock.Now()
	t.otherLineActive = slices.ContainsFunc(all, func(s archive.Summary) bool { return s.Line.Folder != line.Folder && s.Alive(a.Clock.Wall()) })
	err = archive.CheckAlone(all, line.Folder, a.Clock.Wall())
	if err != nil && !a.hasProblem(problemShared) {
		a.Logger.Warn("the archive is shared", zap.String("archive", a.Location), zap.Error(err))
	}
	a.setProblem(problemShared, err)
}

// maintain merges files, writes a base, prunes old files and runs a trial, each if it is due. A failed step does not stop the others.
func (a *Archiver) maintain(ctx context.Context, line *archive.Line) error {
	records, err := line.ListProgress(ctx)
	if err != nil {
		return err
	}
	files, err := line.Files(ctx)
	if err != nil {
		return err
	}
	if len(files) == 0 {
		if err := a.checkMounted(ctx); err != nil {
			return err
		}
	}
	t := &a.maintenance
	t.unusable = slices.DeleteFunc(t.unusable, func(f archive.File) bool { return !slices.Contains(files, f) })
	t.updateExpected(archive.Spans(files), archive.Point{})
	var end archive.Point
	if n := len(records); n > 0 {
		end, records = records[n-1].End, records[:n-1] // the older progress records are removed below
	}
	files, mergeErr := a.mergeAll(ctx, line, files)
	files, err = a.ensureBase(ctx, line, files, end)
	if err != nil {
		return errors.Join(err, mergeErr) // nothing is removed while the last state cannot be restored
	}
	t.updateExpected(archive.Spans(files), archive.Point{})
	return errors.Join(mergeErr, a.prune(ctx, line, files), a.removeLeftovers(ctx, line, records), a.runTrialIfDue(ctx, line))
}

// markUnusable reports whether an error is about a file that cannot be used, and leaves the file out from now on.
func (a *Archiver) markUnusable(err error) bool {
	f, unusable := archive.Unusable(err)
	if unusable && !slices.Contains(a.maintenance.unusable, f) {
		a.maintenance.unusable = append(a.maintenance.unusable, f)
		a.Logger.Error(`a file of the archive cannot be used; "holdfast archive verify" says what is lost`, zap.String("archive", a.Location), zap.Error(err))
	}
	return unusable
}

func ignoreUnusable(err error) error {
	if _, unusable := archive.Unusable(err); unusable {
		return nil
	}
	return err
}

// ensureBase writes a base if the last state cannot be restored, or if the last base is old. end is where the line is known to reach.
func (a *Archiver) ensureBase(ctx context.Context, line *archive.Line, files []archive.File, end archive.Point) ([]archive.File, error) {
	// The files do not show a gap until the writer has added a part after it.
	skipped := archive.Point{Revision: ident.Revision(a.skippedTo.Load())}
	if end.Before(skipped) {
		end = skipped
	}
	var age time.Duration
	var err error
	for again := true; again; again = a.markUnusable(err) {
		age, err = a.checkRestorable(ctx, line, files, end)
	}
	broken := errors.Is(err, errNeedsBase)
	switch {
	case broken:
		// A writer counts the gaps that it leaves itself.
		bases := archive.Bases(files)
		left := len(bases) == 0 || bases[0].Until.Before(skipped) || slices.ContainsFunc(files, func(f archive.File) bool {
			return f.Level != archive.Base && f.After.Index == 0 && bases[0].Until.Before(f.Until)
		})
		if !a.hasProblem(problemRestore) && !left {
			a.Metrics.gaps.Inc()
		}
		a.setProblem(problemRestore, err)
	case err != nil:
		return files, err
	case age <= baseInterval:
		a.setProblem(problemRestore, nil)
		return files, nil
	}
	base, err := a.renewBase(ctx, line, files)
	if err != nil {
		return files, fmt.Errorf("write a base: %w", err)
	}
	a.maintenance.trialFailed = false
	a.setProblem(problemRestore, nil)
	return append(files, base), nil
}

var errNeedsBase = errors.New("the last state cannot be restored until a new base is written")

// checkRestorable returns the age of the last base, if usable files continue it to the end of the line. It reads each of their parts
// once.
func (a *Archiver) checkRestorable(ctx context.Context, line *archive.Line, files []archive.File, end archive.Point) (age time.Duration, err error) {
	t := &a.maintenance
	usable := t.usable(files)
	bases := archive.Bases(usable)
	switch {
	case t.trialFailed:
		return 0, fmt.Errorf("%w: the archive has failed its trial", errNeedsBase)
	case len(bases) == 0:
		return 0, fmt.Errorf("%w: there is no usable base", errNeedsBase)
	case bases[0] != archive.Bases(files)[0]:
		return 0, fmt.Errorf("%w: the last base cannot be used", errNeedsBase)
	}
	chain, complete := archive.ChainToEnd(usable, bases[0].Until)
	reached := append(bases[:1:1], chain...)[len(chain)].Until
	if !complete || reached.Before(end) || slices.ContainsFunc(files, func(f archive.File) bool { return reached.Before(f.Until) }) {
		return 0, fmt.Errorf("%w: changes after revision %d are missing or damaged", errNeedsBase, reached.Revision)
	}
	checked := map[archive.File]bool{}
	for _, f := range chain {
		if f.Level == archive.Part && !t.checked[f] {
			if err := line.CheckFile(ctx, &f); err != nil {
				return 0, err
			}
		}
		checked[f] = true
	}
	t.checked = checked
	r, err := line.Open(ctx, &bases[0])
	if err != nil {
		return 0, err
	}
	return a.Clock.Wall().Sub(r.Moments[0].Wall), nil
}

// mergeAll merges what can be merged, and returns the files with the new ones. It merges neither unusable files nor those of two pasts.
func (a *Archiver) mergeAll(ctx context.Context, line *archive.Line, files []archive.File) ([]archive.File, error) {
	for level := archive.Part; level < archive.Hour; {
		usable := a.maintenance.usable(files)
		group := archive.Mergeable(usable, level, a.FanIn)
		if len(group) == 0 {
			level++
			continue
		}
		var merged archive.File
		err := line.CheckUnmixed(ctx, usable, group[0].After, group[len(group)-1].Until)
		if err == nil {
			merged, err = a.merge(ctx, line, level+1, group)
		}
		switch f, _ := archive.Unusable(err); {
		case err == nil:
			files = append(files, merged)
		case errors.Is(err, archive.ErrMixed):
			a.Logger.Error("files of the archive cannot be used", zap.String("archive", a.Location), zap.Error(err))
			a.maintenance.unusable = append(a.maintenance.unusable, group...)
		case !slices.Contains(group, f) || !a.markUnusable(err):
			return files, fmt.Errorf("merge files: %w", err)
		}
	}
	return files, nil
}

// removeLeftovers removes old progress records, and what was never completed.
func (a *Archiver) removeLeftovers(ctx context.Context, line *archive.Line, records []archive.Progress) error {
	for _, p := range records {
		if err := line.RemoveProgress(ctx, p); err != nil {
			return fmt.Errorf("remove an old file: %w", err)
		}
	}
	for level := archive.Part; level <= archive.Base; level++ {
		if err := a.ObjectStore.Clean(ctx, line.Folder+"/"+level.Folder(), a.Clock.Wall().Add(-baseInterval)); err != nil {
			return fmt.Errorf("remove incomplete uploads: %w", err)
		}
	}
	return nil
}

// merge writes a file that replaces a group of others, and reads it back.
func (a *Archiver) merge(ctx context.Context, line *archive.Line, level archive.Level, group []archive.File) (f archive.File, err error) {
	readers, err := line.OpenAll(ctx, group)
	if err != nil {
		return f, err
	}
	f = archive.File{Level: level, After: group[0].After, Until: group[len(group)-1].Until, Unique: a.uniqueSuffix()}
	u, err := line.Objects().Create(ctx, line.Path(&f))
	if err != nil {
		return f, err
	}
	defer u.Abort()
	if f.Size, err = archive.Join(u, level, readers); err != nil {
		return f, err
	}
	if err := u.Complete(); err != nil {
		return f, err
	}
	a.Metrics.bytes.Add(float64(f.Size))
	if err := line.CheckFile(ctx, &f); err != nil {
		return f, errors.Join(err, a.ObjectStore.Remove(ctx, line.Path(&f)))
	}
	return f, nil
}

// prune removes the files that merged ones replace, and those before the oldest base that the retention time needs.
func (a *Archiver) prune(ctx context.Context, line *archive.Line, files []archive.File) error {
	gone := archive.Replaced(a.maintenance.usable(files), a.FanIn)
	first, err := a.oldestRetainedBase(ctx, line, files)
	if err != nil {
		return err
	}
	var old []archive.File
	for _, f := range files {
		if f.Until.Before(first.Until) || f.Until == first.Until && f.Level != archive.Base {
			old = append(old, f)
		}
	}
	if len(old) > 0 {
		// Readers must not take these files for lost. So the progress record forgets them first, and bases go before their changes.
		p, err := line.LastProgress(ctx)
		if spans := a.maintenance.updateExpected(nil, first.Until); err == nil && p != (archive.Progress{}) {
			p.Wall = p.Wall.Add(1)
			err = line.WriteProgress(ctx, p, spans)
		}
		if err != nil {
			return err
		}
		slices.SortStableFunc(old, func(a, b archive.File) int { return int(b.Level) - int(a.Level) })
	}
	for _, f := range append(old, gone...) {
		if err := a.ObjectStore.Remove(ctx, line.Path(&f)); err != nil {
			return fmt.Errorf("remove an old file: %w", err)
		}
	}
	return nil
}

// oldestRetainedBase returns the newest base that is older than the time to keep, or the zero File. No state within that time needs what lies
// before it. A clock that has jumped ahead must not remove anything, so as many newer bases must be there as that time has days.
func (a *Archiver) oldestRetainedBase(ctx context.Context, line *archive.Line, files []archive.File) (archive.File, error) {
	bases := archive.Bases(a.maintenance.usable(files))
	for i := max(int(a.Retention/baseInterval), 1); i < len(bases); i++ {
		r, err := line.Open(ctx, &bases[i])
		if err == nil && a.Clock.Wall().Sub(r.Moments[0].Wall) < a.Retention {
			continue
		}
		if err == nil && slices.ContainsFunc(files, func(f archive.File) bool { return f.Until.Before(bases[i].Until) }) {
			err = line.CheckFile(ctx, &bases[i]) // it must be intact before the files that it replaces go
		}
		if !a.markUnusable(err) {
			return bases[i], err
		}
	}
	return archive.File{}, nil
}
