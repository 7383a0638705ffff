package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// ErrMixed means that the files of a line (the folder of one cluster) record different histories.
var ErrMixed = errors.New("two clusters with different histories have written into this line")

// CheckUnmixed returns ErrMixed if files of different writers disagree about the changes between two points. It reads only
// files that overlap, which are few. It ignores unusable ones.
func (l *Line) CheckUnmixed(ctx context.Context, files []File, after, until Point) error {
	type revisionHash struct {
		sum  uint64
		file File
	}
	revisions := map[ident.Revision]revisionHash{}
	var moments []Moment
	for _, f := range overlapping(files, after, until) {
		sums, some, err := l.revisionSums(ctx, &f)
		if _, unusable := Unusable(err); unusable {
			continue
		}
		if err != nil {
			return err
		}
		first := until.Revision + 1
		for revision, sum := range sums {
			if other, there := revisions[revision]; !there {
				revisions[revision] = revisionHash{sum, f}
			} else if other.sum != sum {
				first = min(first, revision)
			}
		}
		if other := revisions[first].file; first <= until.Revision {
			return fmt.Errorf("%w: the files whose names end with -%s… and -%s… have different changes at revision %d; move those of one writer away",
				ErrMixed, other.writer(), f.writer(), first)
		}
		moments = append(moments, some...)
	}
	// In one log the terms do not fall.
	slices.SortFunc(moments, func(a, b Moment) int {
		return cmp.Or(cmp.Compare(a.Point.Index, b.Point.Index), cmp.Compare(b.Term, a.Term))
	})
	for i := 1; i < len(moments); i++ {
		if a, b := moments[i-1], moments[i]; b.Term < a.Term && a.Point.Index <= until.Index {
			return fmt.Errorf("%w: %s and %s are not of the same log", ErrMixed, a.describe(), b.describe())
		}
	}
	return nil
}

// overlapping returns the files between two points that overlap a file of the same level by another writer.
func overlapping(files []File, after, until Point) (found []File) {
	files = slices.DeleteFunc(withoutBases(files), func(f File) bool { return !after.Before(f.Until) || !f.After.Before(until) })
	slices.SortFunc(files, func(a, b File) int { return cmp.Or(cmp.Compare(a.Level, b.Level), a.After.Compare(b.After)) })
	overlaps := make([]bool, len(files))
	for i, f := range files {
		for j := i + 1; j < len(files) && files[j].Level == f.Level && files[j].After.Before(f.Until); j++ {
			if files[j].writer() != f.writer() {
				overlaps[i], overlaps[j] = true, true
			}
		}
		if overlaps[i] {
			found = append(found, f)
		}
	}
	return found
}

// revisionSums returns a file's moments (points with term and time), and a hash of each revision that it has whole.
func (l *Line) revisionSums(ctx context.Context, f *File) (map[ident.Revision]uint64, []Moment, error) {
	r, err := l.Open(ctx, f)
	if err != nil {
		return nil, nil, err
	}
	sums := map[ident.Revision]uint64{}
	whole := completeFrom(&r.Head, r.Moments)
	for r.Next() {
		if row := r.Row(); row.Key[0] == store.FamilyVersion && ident.Revision(row.At) > whole {
			sums[ident.Revision(row.At)] += row.hash()
		}
	}
	return sums, r.Moments, r.Err()
}

// checkTermOrder returns ErrMixed if a later moment cannot be of the same log as an earlier one.
func checkTermOrder(earlier, later Moment) error {
	if later.Term < earlier.Term && earlier.exact() {
		return fmt.Errorf("%w: %s does not follow from %s", ErrMixed, later.describe(), earlier.describe())
	}
	return nil
}
