package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/timetext"
)

// RecoveryTarget selects the state to restore, by revision or by time. The zero value selects the last state.
type RecoveryTarget struct {
	Revision ident.Revision // 0 if Time says it
	Index    ident.Index    // with Revision: exactly the ResolvedTarget that has this index; 0 for any
	Time     time.Time

	KeysOnly bool   // leases, users and roles need not be known
	Skip     []File // are known to be unusable
}

// Plan lists the files that restore a state: a base backup, and the changes since.
type Plan struct {
	Timeline       Timeline
	Files          []File
	Target         ResolvedTarget
	Time           time.Time // at which the archive shows that the cluster had the target
	MachineVersion uint32    // the version of the machine at the end of the last file
	Warning        error     // in what the target may differ from the wanted state; nil if it is that state
	Avoided        []error   // why files were left out; other files have the same changes
}

// Errors of Find.
var (
	// ErrEmpty means that there is no complete base backup.
	ErrEmpty = errors.New("the archive holds nothing that could be restored")
	// ErrOutOfRange means that the wanted state is before the first one or after the last one.
	ErrOutOfRange = errors.New("the archive does not hold it")
	// ErrGap means that the wanted state lies where something is missing.
	ErrGap = errors.New("the archive has a gap there")
)

// BeyondError is ErrGap or ErrOutOfRange for a state that is later than a known one.
type BeyondError struct {
	Known RestorePoint // the last one before
	error
}

func (e *BeyondError) Unwrap() error { return e.error }

// describe names a state for people.
func (point *RestorePoint) describe() string { return point.record(false).String() }

// Find returns the plan to restore a state of this timeline. If a file turns out to be damaged or gone, it searches again
// without it, because overlapping files may give the same state. It never falls back to another state.
// The caller must report the plan's Warning, or refuse the plan.
func (tl *Timeline) Find(ctx context.Context, want RecoveryTarget) (Plan, error) {
	progress, err := tl.LastProgress(ctx) // read first, so that every file that it names is in the list below
	if err != nil {
		return Plan{}, err
	}
	files, from, err := tl.neededFiles(ctx)
	if err != nil {
		return Plan{}, err
	}
	plan, err := tl.findAmong(ctx, files, progress, want)
	intact := err == nil && len(plan.Avoided) == 0 && len(want.Skip) == 0
	if intact || from == (Position{}) || errors.Is(err, objstore.ErrUnreadable) {
		return plan, err
	}
	// The segments that were not listed may still be there, and can take the place of a damaged hourly one.
	if files, err = tl.Files(ctx); err != nil {
		return Plan{}, err
	}
	return tl.findAmong(ctx, files, progress, want)
}

// findAmong is Find for files that were listed after progress.
func (tl *Timeline) findAmong(ctx context.Context, files []File, progress Progress, want RecoveryTarget) (Plan, error) {
	usable := Without(files, want.Skip...)
	var span timetext.Span
	if !want.Time.IsZero() {
		times, err := tl.searchTime(ctx, usable, progress, want.Time)
		if err == nil {
			span, err = times.Result()
		}
		if err != nil {
			return Plan{}, err
		}
	}
	var avoided []error
	for {
		s := search{timeline: tl, all: files, files: usable, progress: progress, want: want, span: span}
		err := s.run(ctx)
		if f, unusable := UnusableFile(err); unusable {
			usable, avoided = Without(usable, f), append(avoided, err)
			continue
		}
		if err == nil {
			err = tl.CheckOneHistory(ctx, usable, s.plan.Files[0].End, Position{s.plan.Target.Revision, s.plan.Target.Index})
		}
		if err != nil && len(avoided) > 0 {
			err = fmt.Errorf("%w; %w", avoided[0], err)
		}
		if err != nil {
			return Plan{}, err
		}
		s.plan.Avoided = avoided
		return s.plan, nil
	}
}

// search walks the files after a base backup, restore point by restore point, until it reaches the wanted state.
type search struct {
	timeline *Timeline
	all      []File
	files    []File // those that may be used
	progress Progress
	want     RecoveryTarget
	span     timetext.Span // the restore points around the wanted time

	plan         Plan           // to the best state so far
	opened       []File         // the files that were looked at, the base backup first
	header       Header         // of the last of them
	last         RestorePoint   // the last restore point that was looked at
	exact        RestorePoint   // the last one that can be restored with its own leases, users and roles
	exactIndex   ident.Index    // of the last one with its own leases, users and roles, even if it cannot be restored
	completeFrom ident.Revision // no later revision was compacted before it was archived
}

// run finds the base backup, and then visits the restore points of the segments after it until it reaches the wanted
// state or the segments end.
func (s *search) run(ctx context.Context) error {
	if err := s.findBaseBackup(ctx); err != nil || s.reached(s.last) {
		return err
	}
	for {
		f, found := nextFile(s.files, s.last.Position)
		if !found {
			return s.resolveEnd(ctx)
		}
		r, err := s.timeline.Open(ctx, &f)
		if err != nil {
			return err
		}
		s.opened, s.header = append(s.opened, f), r.Header
		for i := range r.RestorePoints {
			if point := s.relativeToLast(r.RestorePoints[i:]); s.last.Position.Before(point.Position) {
				if done, err := s.step(ctx, point); done || err != nil {
					return err
				}
			}
		}
	}
}

// relativeToLast returns points[0], the next restore point of a file, adjusted to those of earlier files: its log index does not
// go back. If it does not show leases, users and roles as of its own position, UncertainSince becomes the index at which they
// were last known.
func (s *search) relativeToLast(points []RestorePoint) RestorePoint {
	point := points[0]
	// Where two writers overlap, the index may fall. Such a restore point has differences from a state that may have been skipped.
	if point.Position.Index < s.last.Position.Index {
		point.Position.Index, point.UncertainSince = s.last.Position.Index, s.exactIndex
	}
	// Of restore points with the same index, only the last has its own leases, users and roles.
	if !point.exact() || len(points) > 1 && points[1].Position.Index == point.Position.Index {
		point.UncertainSince = s.exactIndex
	}
	return point
}

// findBaseBackup starts the search at the newest base backup that is not later than the wanted state.
func (s *search) findBaseBackup(ctx context.Context) error {
	bases, want := BaseBackups(s.files), s.want
	if len(bases) == 0 {
		return fmt.Errorf("%w: it has no usable base", ErrEmpty)
	}
	oldestSeen := ""
	for i, f := range bases {
		if want.Revision > 0 && (want.Revision < f.End.Revision || want.Index > 0 && want.Index < f.End.Index) {
			oldestSeen = fmt.Sprintf("revision %d", f.End.Revision)
			continue
		}
		if !want.Time.IsZero() && positionOf(s.span.To).Before(f.End) && i+1 < len(bases) {
			continue // its name shows that it is later; only the oldest is opened, because the error names its time
		}
		r, err := s.timeline.Open(ctx, &f)
		if err != nil {
			return err
		}
		point := r.RestorePoints[0]
		if s.afterTime(point) {
			oldestSeen = point.describe()
			continue
		}
		s.opened, s.header, s.last, s.exact, s.exactIndex = []File{f}, r.Header, point, point, point.Position.Index
		s.plan = s.planTo(point, point.Position.Revision)
		return nil
	}
	return fmt.Errorf("%w: it begins with %s", ErrOutOfRange, oldestSeen)
}

// afterTime reports whether a restore point was made after the wanted time. Outside s.span its position decides, because
// its clock may have been wrong.
func (s *search) afterTime(point RestorePoint) bool {
	if s.want.Time.IsZero() || !positionOf(s.span.From).Before(point.Position) {
		return false
	}
	return positionOf(s.span.To).Before(point.Position) || point.Time.After(s.want.Time)
}

// reached reports whether a restore point is at or after the wanted revision.
func (s *search) reached(point RestorePoint) bool {
	return s.want.Revision > 0 && point.Position.Revision >= s.want.Revision && point.Position.Index >= s.want.Index
}

// planTo returns the plan for a revision. point is the first restore point of the last opened file that includes it.
func (s *search) planTo(point RestorePoint, revision ident.Revision) Plan {
	t := ResolvedTarget{Revision: revision, Index: point.Position.Index}
	if revision < point.Position.Revision || !point.exact() {
		t.LeasesSince = s.exactIndex
		point.Time = point.Time.Truncate(time.Second) // the exact time stands for another state
	}
	return Plan{Timeline: *s.timeline, Files: slices.Clip(s.opened), Target: t, Time: point.Time, MachineVersion: s.header.MachineVersion}
}

// step examines the next restore point. If the wanted state lies at or before it, step sets s.plan to that state, or says
// why it cannot be restored, and done is true. Otherwise the search moves on to the point, and s.plan too if the point can be
// restored exactly, which includes its leases, users and roles.
func (s *search) step(ctx context.Context, point RestorePoint) (done bool, err error) {
	if err := checkTermOrder(s.last, point); err != nil {
		return true, err
	}
	if point.FirstRestorable > s.last.Position.Revision+1 {
		s.completeFrom = point.FirstRestorable
	}
	switch want := s.want; {
	case s.reached(point) && want.Index > 0 && point.Position.Index != want.Index:
		return true, fmt.Errorf("%w: it has revision %d with the index %d, not %d", ErrOutOfRange, want.Revision, point.Position.Index, want.Index)
	case s.reached(point) && want.Revision < point.FirstRestorable:
		return true, fmt.Errorf("%w: revision %d was compacted before it was archived; the nearest are the revisions %d and %d",
			ErrGap, want.Revision, s.last.Position.Revision, point.FirstRestorable)
	case s.reached(point):
		return true, s.resolveRevision(ctx, point, want.Revision)
	case !point.exact(): // it only ends a file, and has the time of the next exact restore point
	case s.afterTime(point):
		return true, s.resolveTime(ctx, point)
	case point.FirstRestorable <= point.Position.Revision:
		s.plan, s.exact = s.planTo(point, point.Position.Revision), point
	}
	if s.last = point; point.exact() {
		s.exactIndex = point.Position.Index
	}
	return false, nil
}

// resolveEnd ends a search that has run out of files before it reached the wanted state: the timeline ends there, or has a gap.
// It returns nil if s.plan answers the request all the same, as it does if the latest state is wanted and nothing is missing.
func (s *search) resolveEnd(ctx context.Context) error {
	last, end := s.last, maxPosition(EndOf(s.all), s.progress.End)
	atEnd, byTime := !last.Position.Before(end), !s.want.Time.IsZero()
	switch {
	case atEnd && s.want.Revision > 0:
		return fmt.Errorf("%w: its last revision is %d", ErrOutOfRange, last.Position.Revision)
	case atEnd && !byTime && last.FirstRestorable <= last.Position.Revision:
		return s.resolveRevision(ctx, last, last.Position.Revision)
	case atEnd && !byTime: // the last revision was compacted, so the plan has the last state that can be restored
		return nil
	case byTime && !last.exact():
		return s.resolveTime(ctx, last)
	case byTime && atEnd:
		return s.checkAtEnd()
	case byTime && s.want.Time.Sub(last.Time).Abs() < time.Second: // before the next restore point was due
		return nil
	}
	return s.explainGap(ctx, end)
}

// explainGap returns the error for a wanted state that lies in the gap after s.last, naming the nearest states that can be
// restored. end is where the timeline once reached. The result is nil if only keys are wanted and the gap has no revision.
func (s *search) explainGap(ctx context.Context, end Position) error {
	bases := sortedByEnd(ofLevel(s.files, BaseBackup))
	next := slices.IndexFunc(bases, func(f File) bool { return s.last.Position.Before(f.End) })
	if next < 0 {
		return &BeyondError{s.last, fmt.Errorf("%w: it once reached revision %d, but the nearest state that can be restored is %s", ErrGap, end.Revision, s.last.describe())}
	}
	r, err := s.timeline.Open(ctx, &bases[next])
	if err != nil || s.want.KeysOnly && bases[next].End.Revision == s.last.Position.Revision { // then no key has changed in the gap
		return err
	}
	return gapError(s.exact, r.RestorePoints[0], "changes are missing")
}

// gapError returns the error for a state that lies between two restore points.
func gapError(before, later RestorePoint, why string) error {
	return &BeyondError{before, fmt.Errorf("%w: %s; the nearest states are %s and %s", ErrGap, why, before.describe(), later.describe())}
}

// VisitState reads the files of the plan, and calls visit for each record of its target.
func (p *Plan) VisitState(ctx context.Context, visit func(*Row) error) error {
	readers, err := p.Timeline.OpenAll(ctx, p.Files)
	if err != nil {
		return err
	}
	return VisitState(readers, p.Target, visit)
}
