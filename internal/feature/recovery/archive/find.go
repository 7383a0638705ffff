package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/timetext"
)

// A line is the folder with one cluster's unbroken history. A base is a file with the whole state; the others hold
// changes. A point is a revision with a log index. A moment is a point with a known time: its From is the first
// revision since the previous moment that can be restored, and it is exact if its leases, users and roles are its own.

// Query selects a state by revision or by time. The zero value selects the last state.
type Query struct {
	Revision ident.Revision // 0 if Time says it
	Index    ident.Index    // with Revision: exactly the Target that has this index; 0 for any
	Time     time.Time

	KeysOnly bool   // leases, users and roles need not be known
	Skip     []File // are known to be unusable
}

// Plan lists the files that restore a state: a base, and the changes since.
type Plan struct {
	Line    Line
	Files   []File
	Target  Target
	Time    time.Time // at which the archive shows that the cluster had the target
	Machine uint32    // the version of the machine at the end of the last file
	Doubt   error     // in what the target may differ from the wanted state; nil if it is that state
	Avoided []error   // why files were left out; other files have the same changes
}

// Errors of Find.
var (
	// ErrEmpty means that there is no complete base.
	ErrEmpty = errors.New("the archive holds nothing that could be restored")
	// ErrOutOfRange means that the wanted state is before the first one or after the last one.
	ErrOutOfRange = errors.New("the archive does not hold it")
	// ErrGap means that the wanted state lies where something is missing.
	ErrGap = errors.New("the archive has a gap there")
)

// AfterError is ErrGap or ErrOutOfRange for a state that is later than a known one.
type AfterError struct {
	Known Moment // the last one before
	error
}

func (e *AfterError) Unwrap() error { return e.error }

// describe names a state for people.
func (m *Moment) describe() string {
	return fmt.Sprintf("revision %d at %s", m.Point.Revision, timetext.Format(m.Wall))
}

// Find returns the plan to restore a state of this line. It avoids unusable files if others give the same state, and never returns
// another state because of one. The caller must report the plan's Doubt, or refuse the plan.
func (l *Line) Find(ctx context.Context, want Query) (Plan, error) {
	progress, err := l.LastProgress(ctx) // first, so that the list of files has all that it names
	if err != nil {
		return Plan{}, err
	}
	files, err := l.Files(ctx)
	if err != nil {
		return Plan{}, err
	}
	usable := Without(files, want.Skip...)
	var avoided []error
	for {
		s := search{line: l, all: files, files: usable, progress: progress, want: want}
		err := s.run(ctx)
		if f, unusable := Unusable(err); unusable {
			usable, avoided = Without(usable, f), append(avoided, err)
			continue
		}
		if err == nil {
			err = l.CheckUnmixed(ctx, usable, s.plan.Files[0].Until, Point{s.plan.Target.Revision, s.plan.Target.Index})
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

// search walks the files after a base, moment by moment, until it reaches the wanted state.
type search struct {
	line     *Line
	all      []File
	files    []File // those that may be used
	progress Progress
	want     Query

	plan       Plan           // to the best state so far
	opened     []File         // the files that were looked at, the base first
	head       Head           // of the last of them
	last       Moment         // the last moment that was looked at
	exact      Moment         // the last one that can be restored with its own leases, users and roles
	exactIndex ident.Index    // of the last one with its own leases, users and roles, even if it cannot be restored
	from       ident.Revision // no later revision was compacted before it was archived
}

// run finds the base, and then visits the moments of the files after it until it reaches the wanted state or
// the files end.
func (s *search) run(ctx context.Context) error {
	if err := s.findBase(ctx); err != nil || s.reached(s.last) {
		return err
	}
	for {
		f, found := nextFile(s.files, s.last.Point)
		if !found {
			return s.resolveEnd(ctx)
		}
		r, err := s.line.Open(ctx, &f)
		if err != nil {
			return err
		}
		s.opened, s.head = append(s.opened, f), r.Head
		for i, m := range r.Moments {
			// Where two writers overlap, the index may fall. Such a moment has differences from a state that may have been skipped.
			if m.Point.Index < s.last.Point.Index {
				m.Point.Index, m.Since = s.last.Point.Index, s.exactIndex
			}
			if !s.last.Point.Before(m.Point) {
				continue
			}
			if !m.exact() || i+1 < len(r.Moments) && r.Moments[i+1].Point.Index == m.Point.Index {
				m.Since = s.exactIndex
			}
			if done, err := s.step(ctx, m); done || err != nil {
				return err
			}
		}
	}
}

// findBase finds the newest base that is not later than the wanted state.
func (s *search) findBase(ctx context.Context) error {
	bases, want := Bases(s.files), s.want
	if len(bases) == 0 {
		return fmt.Errorf("%w: it has no usable base", ErrEmpty)
	}
	first := ""
	for _, f := range bases {
		if want.Revision > 0 && (want.Revision < f.Until.Revision || want.Index > 0 && want.Index < f.Until.Index) {
			first = fmt.Sprintf("revision %d", f.Until.Revision)
			continue
		}
		r, err := s.line.Open(ctx, &f)
		if err != nil {
			return err
		}
		m := r.Moments[0]
		if !want.Time.IsZero() && m.Wall.After(want.Time) {
			first = m.describe()
			continue
		}
		s.opened, s.head, s.last, s.exact, s.exactIndex = []File{f}, r.Head, m, m, m.Point.Index
		s.plan = s.planTo(m, m.Point.Revision)
		return nil
	}
	return fmt.Errorf("%w: it begins with %s", ErrOutOfRange, first)
}

// reached reports whether a moment is at or after the wanted revision.
func (s *search) reached(m Moment) bool {
	return s.want.Revision > 0 && m.Point.Revision >= s.want.Revision && m.Point.Index >= s.want.Index
}

// planTo returns the plan for a revision. m is the first moment of the last opened file that includes it.
func (s *search) planTo(m Moment, revision ident.Revision) Plan {
	t := Target{Revision: revision, Index: m.Point.Index}
	if revision < m.Point.Revision || !m.exact() {
		t.Since = s.exactIndex
	}
	return Plan{Line: *s.line, Files: slices.Clip(s.opened), Target: t, Time: m.Wall, Machine: s.head.MachineVersion}
}

// step advances s.plan to the next moment, or to the wanted state before it. done says that later moments cannot hold
// it.
func (s *search) step(ctx context.Context, m Moment) (done bool, err error) {
	if err := checkTermOrder(s.last, m); err != nil {
		return true, err
	}
	if m.From > s.last.Point.Revision+1 {
		s.from = m.From
	}
	switch want := s.want; {
	case s.reached(m) && want.Index > 0 && m.Point.Index != want.Index:
		return true, fmt.Errorf("%w: it has revision %d with the index %d, not %d", ErrOutOfRange, want.Revision, m.Point.Index, want.Index)
	case s.reached(m) && want.Revision < m.From:
		return true, fmt.Errorf("%w: revision %d was compacted before it was archived; the nearest are the revisions %d and %d",
			ErrGap, want.Revision, s.last.Point.Revision, m.From)
	case s.reached(m):
		return true, s.resolveRevision(ctx, m, want.Revision)
	case !m.exact(): // it only ends a file, and has the time of the next exact moment
	case !want.Time.IsZero() && m.Wall.After(want.Time):
		return true, s.resolveTime(ctx, m)
	case m.From <= m.Point.Revision:
		s.plan, s.exact = s.planTo(m, m.Point.Revision), m
	}
	if s.last = m; m.exact() {
		s.exactIndex = m.Point.Index
	}
	return false, nil
}

// resolveEnd handles the case that no file continues the last moment: the line ends there, or has a gap.
func (s *search) resolveEnd(ctx context.Context) error {
	last, want := s.last, s.want
	behind := slices.DeleteFunc(sortedByEnd(s.all), func(f File) bool { return !last.Point.Before(f.Until) })
	ends := len(behind) == 0 && !last.Point.Before(s.progress.End)
	switch {
	case ends && want.Revision > 0:
		return fmt.Errorf("%w: its last revision is %d", ErrOutOfRange, last.Point.Revision)
	case want.Time.IsZero() && ends && last.From <= last.Point.Revision:
		return s.resolveRevision(ctx, last, last.Point.Revision)
	case want.Time.IsZero() && ends:
		return nil
	case want.Time.IsZero():
	case !last.exact():
		return s.resolveTime(ctx, last)
	case ends:
		return s.checkAtEnd()
	case want.Time.Sub(last.Wall) < time.Second: // before the next moment was due
		return nil
	}
	for _, f := range slices.Backward(Bases(s.files)) {
		if !last.Point.Before(f.Until) {
			continue
		}
		r, err := s.line.Open(ctx, &f)
		if err != nil {
			return err
		}
		if want.KeysOnly && f.Until.Revision == last.Point.Revision {
			return nil
		}
		return gapError(s.exact, r.Moments[0], "changes are missing")
	}
	end := s.progress.End.Revision
	if n := len(behind); n > 0 {
		end = max(end, behind[n-1].Until.Revision)
	}
	return &AfterError{last, fmt.Errorf("%w: it once reached revision %d, but the nearest state that can be restored is %s", ErrGap, end, last.describe())}
}

// gapError returns the error for a state that lies between two moments.
func gapError(before, later Moment, why string) error {
	return &AfterError{before, fmt.Errorf("%w: %s; the nearest states are %s and %s", ErrGap, why, before.describe(), later.describe())}
}

// Merge opens the files of the plan.
func (w *Plan) Merge(ctx context.Context) (*Merge, error) {
	readers, err := w.Line.OpenAll(ctx, w.Files)
	if err != nil {
		return nil, err
	}
	return NewMerge(readers), nil
}

// Size returns the total size of the plan's files.
func (w *Plan) Size() (size int64) {
	for _, f := range w.Files {
		size += f.Size
	}
	return size
}
