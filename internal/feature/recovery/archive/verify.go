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

// RecoveryWindow is a part of a timeline (the folder of one cluster's history) without a gap: a base backup, which has the whole state,
// and the files of changes that continue it. Every revision from First to Last can be restored.
type RecoveryWindow struct {
	First, Last RestorePoint
	Files       []File // that lead from the one to the other, the base backup first
}

// windowFiles returns the files of each recovery window, oldest first.
func windowFiles(files []File) (all [][]File) {
	var end Position
	for _, base := range slices.Backward(BaseBackups(files)) {
		if end.Before(base.End) {
			var chain []File
			chain, end = chainFrom(files, base.End)
			all = append(all, append([]File{base}, chain...))
		}
	}
	return all
}

// RestorableRanges returns what files can restore, to judge by their names.
func RestorableRanges(files []File) (ranges []Range) {
	for _, s := range windowFiles(files) {
		ranges = append(ranges, Range{s[0].End, s[len(s)-1].End})
	}
	return ranges
}

// ErrLost means that files are missing or unusable which the timeline once had.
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
// show that the timeline had them. expected are the restorable ranges that the writer has listed in that record, p.
func LostRanges(all, usable []File, p Progress, expected []Range) (losses []LostRange) {
	have, had := RestorableRanges(usable), append(RestorableRanges(all), expected...)
	end := p.End
	for _, f := range all {
		if end.Before(f.End) {
			end = f.End
		}
	}
	if end != (Position{}) {
		had = append(had, Range{end, end})
	}
	// A writer that leaves a gap begins its next file at the index 0. Any other gap has come later.
	for i, s := range have {
		until := end
		if i+1 < len(have) {
			until = have[i+1].First
		}
		begin, found := firstStartAfter(segmentsOf(all), s.Last)
		if found && begin.Index > 0 && !until.Before(begin) && s.Last.Revision < until.Revision || !found && i+1 == len(have) {
			had = append(had, Range{s.Last, until})
		}
	}
	for _, s := range Union(had, Position{}) {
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
	Windows  []RecoveryWindow // oldest first
	Problems []error          // each is ErrDamaged, ErrNewer, ErrLost or ErrMixed
	Last     ident.Revision
}

// Verify finds what can be restored from a timeline, and what is wrong with it. It reads a few headers. If read is not nil, it reads all
// files completely, and calls read after each. An error means that the object store has failed, or that a key is missing.
func (tl *Timeline) Verify(ctx context.Context, read func(File)) (found Findings, err error) {
	var gone, unusable []File
	record := func(err error) error {
		f, ok := UnusableFile(err)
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
	if _, err := tl.readOrigin(ctx); record(err) != nil {
		return found, err
	}
	if read != nil {
		if _, err := tl.RestoredRevision(ctx); record(err) != nil {
			return found, err
		}
		if err := tl.checkEarlierProgress(ctx, record); err != nil {
			return found, err
		}
	}
	if tl.Encrypted() && read != nil {
		if _, _, err := tl.LastRestoreTest(ctx); record(err) != nil {
			return found, err
		}
		problems, err := tl.verifyKeyObjects(ctx)
		if found.Problems = append(found.Problems, problems...); err != nil {
			return found, err
		}
	}
	checked := map[File]bool{}
	var files []File
	var progress Progress
	var expected []Range
	// The writer merges and removes files meanwhile. So the timeline is listed again until all its files were read.
	for again := true; again; {
		before := len(gone)
		var damage error
		if progress, expected, damage = tl.ExpectedRanges(ctx); damage != nil && progress == (Progress{}) {
			return found, damage
		}
		if files, err = tl.Files(ctx); err != nil {
			return found, err
		}
		files = Without(files, gone...)
		for _, f := range files {
			if read == nil || checked[f] {
				continue
			}
			if err := record(tl.CheckFile(ctx, &f)); err != nil {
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
		found.Windows, err = tl.windows(ctx, Without(files, slices.Concat(gone, unusable)...))
		if err == nil {
			break
		}
		if record(err) != nil {
			return found, err
		}
	}
	usable := Without(files, slices.Concat(gone, unusable)...)
	if read != nil {
		if err := tl.CheckOneHistory(ctx, usable, Position{}, Position{math.MaxInt64 - 1, math.MaxUint64}); record(err) != nil {
			return found, err
		}
	}
	for _, loss := range LostRanges(files, usable, progress, expected) {
		found.Problems = append(found.Problems, loss)
	}
	for _, f := range files {
		found.Last = max(found.Last, f.End.Revision)
	}
	return found, nil
}

// recovery windows returns the restorable recovery windows of files, with the first and the last restore point of each.
func (tl *Timeline) windows(ctx context.Context, files []File) (windows []RecoveryWindow, err error) {
	for _, s := range windowFiles(files) {
		first, err := tl.Open(ctx, &s[0])
		if err != nil {
			return nil, err
		}
		last, err := tl.Open(ctx, &s[len(s)-1])
		if err != nil {
			return nil, err
		}
		windows = append(windows, RecoveryWindow{first.RestorePoints[0], last.RestorePoints[len(last.RestorePoints)-1], s})
	}
	return windows, nil
}
