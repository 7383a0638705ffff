package archive

import (
	"context"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/timetext"
	"holdfast/internal/storage/store"
)

// A moment is a revision and log index with a known time; Since is set if its users and roles may be of another time.

// This file decides whether the archive shows which state the cluster had at a time. Moments alone do not say it.
// A long time without one may mean that nothing has changed, or that nobody has recorded when it did.

// precision is how much older than the wanted time a moment may be to count as the state of that time.
const precision = 1500 * time.Millisecond

// resolveBetween sets s.plan to the state at the wanted time, which lies between the best moment so far and the next
// one, m. It fails if the archive does not show on which side of that time the changes between them were made.
func (s *search) resolveBetween(ctx context.Context, m Moment) error {
	before := s.plan.Moment
	if s.want.Time.Sub(before.Wall) <= precision {
		return s.checkUsers(ctx)
	}
	// One leader writes a moment each second in which something changes, and says so where it could not.
	watched := m.Term == before.Term && m.Since == 0 && s.last.Point == before.Point
	revision, known, err := s.revisionAt(ctx, m)
	switch {
	case err != nil:
		return err
	case !known && (!watched || m.From > before.Point.Revision+1):
		return s.gapError(m, "it is not known when the keys were changed")
	}
	if err := s.checkUsers(ctx); err != nil {
		return err
	}
	later := s.planTo(m, revision)
	if !s.want.KeysOnly && (!watched || revision > before.Point.Revision) {
		same, err := later.sameUsers(ctx, before.Point.Index, m.Point.Index)
		if err != nil {
			return err
		}
		if !same {
			return s.gapError(m, "it is not known when users or roles were changed")
		}
	}
	if revision > before.Point.Revision {
		s.plan = later
		s.plan.Moment.Wall = s.want.Time
	}
	return nil
}

// revisionAt returns the last revision that was made by the wanted time, from the times of the rows in the last file.
func (s *search) revisionAt(ctx context.Context, m Moment) (revision ident.Revision, known bool, err error) {
	before := s.plan.Moment.Point.Revision
	if m.Point.Revision == before {
		return before, true, nil
	}
	r, err := s.line.Open(ctx, &s.opened[len(s.opened)-1])
	if err != nil {
		return 0, false, err
	}
	revision, following := before, m.Point.Revision+1 // the first that was made later
	for r.Next() {
		switch row := r.Row(); {
		case row.Key[0] != store.FamilyVersion || row.UnixTime == 0 || ident.Revision(row.At) <= before || ident.Revision(row.At) > m.Point.Revision:
		case row.UnixTime < s.want.Time.Unix():
			revision = max(revision, ident.Revision(row.At))
		default:
			following = min(following, ident.Revision(row.At))
		}
	}
	if following != revision+1 || revision > before && revision < m.From {
		return before, false, r.Err()
	}
	return revision, true, r.Err()
}

// checkUsers refuses the best moment so far if it has the users and roles of a later one, and they differ from those before.
func (s *search) checkUsers(ctx context.Context) error {
	t := s.plan.Target
	if s.want.KeysOnly || s.want.Time.IsZero() || t.Since == 0 {
		return nil
	}
	same, err := s.plan.sameUsers(ctx, t.Since, t.Index)
	if err != nil || same {
		return err
	}
	return &AfterError{s.plan.Moment, fmt.Errorf("%w: it is not known when users or roles were changed; the nearest state is %s, with those of a later time",
		ErrGap, s.plan.Moment.describe())}
}

// sameUsers reports whether users and roles are the same at two indexes.
func (w *Plan) sameUsers(ctx context.Context, one, other ident.Index) (bool, error) {
	var sums [2]uint64
	for i, index := range []ident.Index{one, other} {
		readers := make([]*Reader, len(w.Files))
		for j := range w.Files {
			var err error
			if readers[j], _, err = w.Line.Section(ctx, &w.Files[j], KeyRange{First: []byte{store.FamilyAuth}, End: []byte{store.FamilyAuth + 1}}); err != nil {
				return false, err
			}
		}
		err := VisitState(NewMerge(readers), Target{Index: index}, func(r *Row) error {
			sums[i] += r.hash()
			return nil
		})
		if err != nil {
			return false, err
		}
	}
	return sums[0] == sums[1], nil
}

// hash is a hash of the key and the record. Sums of it compare sets of rows.
func (r *Row) hash() uint64 { return xxhash.Sum64(r.Key) * (xxhash.Sum64(r.Record) | 1) }

// checkAtEnd refuses a time after the last one at which the archive's writer is known to have run, by its last moment
// or its progress record. Later changes could be missing.
func (s *search) checkAtEnd(ctx context.Context) error {
	p, known, slack := s.progress, s.last.Wall, ProgressDelay
	switch {
	case s.want.Time.IsZero():
		return nil
	case p.End == s.last.Point:
		known, slack = p.Wall, ProgressInterval
	case p.Writer != s.opened[len(s.opened)-1].writer():
		return s.checkUsers(ctx) // a release that writes no progress records
	}
	if s.want.Time.Sub(known) > slack+progressSlack {
		return &AfterError{s.last, fmt.Errorf("%w: it has no data after %s; the nearest state is its last, %s", ErrOutOfRange, timetext.Format(known), s.last.describe())}
	}
	return s.checkUsers(ctx)
}
