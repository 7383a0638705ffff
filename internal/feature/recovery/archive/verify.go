package archive

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"holdfast/internal/feature/recovery/objstore"
	"holdfast/internal/lib/ident"
)

// Stretch is a part of a line (the folder of one cluster's history) without a gap: a base, which has the whole state,
// and the files of changes that continue it. Every revision from First to Last can be restored.
type Stretch struct {
	First, Last Moment
	Files       []File // that lead from the one to the other, the base first
}

// stretchFiles returns the files of each stretch, oldest first.
func stretchFiles(files []File) (all [][]File) {
	var end Point
	for _, base := range slices.Backward(Bases(files)) {
		if end.Before(base.Until) {
			var chain []File
			chain, end = chainFrom(files, base.Until)
			all = append(all, append([]File{base}, chain...))
		}
	}
	return all
}

// Spans returns what files can restore, to judge by their names.
func Spans(files []File) (spans []Span) {
	for _, s := range stretchFiles(files) {
		spans = append(spans, Span{s[0].Until, s[len(s)-1].Until})
	}
	return spans
}

// ErrLost means that files are missing or unusable which the line once had.
var ErrLost = errors.New("files are missing or cannot be used")

// LostRange is a range of revisions that cannot be restored, although their writer has left no gap there.
type LostRange struct{ First, Last ident.Revision }

func (l LostRange) Error() string {
	if l.First == l.Last {
		return fmt.Sprintf("%v: a state with revision %d cannot be restored", ErrLost, l.Last)
	}
	return fmt.Sprintf("%v: states with the revisions %d to %d cannot be restored", ErrLost, l.First, l.Last)
}

func (LostRange) Unwrap() error { return ErrLost }

// LostRanges returns the revisions that the usable files cannot restore, although all files or the last progress record
// show that the line had them. expected are the restorable spans that the writer has listed in that record, p.
func LostRanges(all, usable []File, p Progress, expected []Span) (losses []LostRange) {
	have, had := Spans(usable), append(Spans(all), expected...)
	end := p.End
	for _, f := range all {
		if end.Before(f.Until) {
			end = f.Until
		}
	}
	if end != (Point{}) {
		had = append(had, Span{end, end})
	}
	// A writer that leaves a gap begins its next file at the index 0. Any other gap has come later.
	for i, s := range have {
		until := end
		if i+1 < len(have) {
			until = have[i+1].First
		}
		begin, found := firstStartAfter(withoutBases(all), s.Last)
		if found && begin.Index > 0 && !until.Before(begin) && s.Last.Revision < until.Revision || !found && i+1 == len(have) {
			had = append(had, Span{s.Last, until})
		}
	}
	for _, s := range Union(had, Point{}) {
		first, at, open := s.First.Revision, s.First, true // open: at itself may be missing
		for _, h := range have {
			if h.Last.Before(at) || s.Last.Before(h.First) {
				continue
			}
			if at.Before(h.First) {
				last := max(h.First.Revision-1, at.Revision)
				losses = append(losses, LostRange{min(first, last), last})
			}
			first, at, open = h.Last.Revision+1, h.Last, false
		}
		if open || at.Before(s.Last) {
			losses = append(losses, LostRange{min(first, s.Last.Revision), s.Last.Revision})
		}
	}
	return losses
}

// Findings are the result of Verify.
type Findings struct {
	Stretches []Stretch // oldest first
	Problems  []error   // each is ErrDamaged, ErrNewer, ErrLost or ErrMixed
	Last      ident.Revision
}

// Verify finds what can be restored from a line, and what is wrong with it. It reads a few headers. If read is not nil, it reads all
// files completely, and calls read after each. An error means that the object store has failed, or that a key is missing.
func (l *Line) Verify(ctx context.Context, read func(File)) (found Findings, err error) {
	var gone, unusable []File
	record := func(err error) error {
		f, ok := Unusable(err)
		switch {
		case !ok && !errors.Is(err, ErrMixed):
			return err
		case errors.Is(err, objstore.ErrNotFound):
			gone = append(gone, f)
		default:
			found.Problems, unusable = append(found.Problems, err), append(unusable, f)
		}
		return nil
	}
	if _, err := l.readOrigin(ctx); record(err) != nil {
		return found, err
	}
	if read != nil {
		if _, err := l.RestoredRevision(ctx); record(err) != nil {
			return found, err
		}
		if err := l.checkEarlierProgress(ctx, record); err != nil {
			return found, err
		}
	}
	if l.Encrypted() && read != nil {
		if _, _, err := l.LastTrial(ctx); record(err) != nil {
			return found, err
		}
		problems, err := l.verifyKeyObjects(ctx)
		if found.Problems = append(found.Problems, problems...); err != nil {
			return found, err
		}
	}
	checked := map[File]bool{}
	var files []File
	var progress Progress
	var expected []Span
	// The writer merges and removes files meanwhile. So the line is listed again until all its files were read.
	for again := true; again; {
		before := len(gone)
		var damage error
		if progress, expected, damage = l.ExpectedSpans(ctx); damage != nil && progress == (Progress{}) {
			return found, damage
		}
		if files, err = l.Files(ctx); err != nil {
			return found, err
		}
		files = Without(files, gone...)
		for _, f := range files {
			if read == nil || checked[f] {
				continue
			}
			if err := record(l.CheckFile(ctx, &f)); err != nil {
				return found, err
			}
			checked[f] = true
			read(f)
		}
		if again = len(gone) > before; !again && record(damage) != nil {
			return found, damage
		}
	}
	for {
		found.Stretches, err = l.stretches(ctx, Without(files, slices.Concat(gone, unusable)...))
		if err == nil {
			break
		}
		if record(err) != nil {
			return found, err
		}
	}
	usable := Without(files, slices.Concat(gone, unusable)...)
	if read != nil {
		if err := l.CheckUnmixed(ctx, usable, Point{}, Point{math.MaxInt64 - 1, math.MaxUint64}); record(err) != nil {
			return found, err
		}
	}
	for _, loss := range LostRanges(files, usable, progress, expected) {
		found.Problems = append(found.Problems, loss)
	}
	for _, f := range files {
		found.Last = max(found.Last, f.Until.Revision)
	}
	return found, nil
}

// stretches returns the restorable stretches of files, with the first and the last moment of each.
func (l *Line) stretches(ctx context.Context, files []File) (stretches []Stretch, err error) {
	for _, s := range stretchFiles(files) {
		first, err := l.Open(ctx, &s[0])
		if err != nil {
			return nil, err
		}
		last, err := l.Open(ctx, &s[len(s)-1])
		if err != nil {
			return nil, err
		}
		stretches = append(stretches, Stretch{first.Moments[0], last.Moments[len(last.Moments)-1], s})
	}
	return stretches, nil
}
