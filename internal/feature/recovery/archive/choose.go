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

// This file decides which of the timelines at a location is meant. It looks at who wrote them and when, never at whether they can
// be restored, so that damage never selects another timeline.

// Summary is what is known of a timeline without reading its rows.
type Summary struct {
	Timeline Timeline
	Origin
	End  time.Time // when its writer was last known to work; zero if nothing says it
	Last ident.Revision
	// Locked says why the keys do not open the timeline, or is nil. Only what names and "about" tell is known of a locked timeline.
	Locked error

	guessed bool // the timeline has no record of its origin
}

// Summarize returns the timelines in an object store, in the order in which they began. It leaves out folders that never had a file.
func Summarize(ctx context.Context, objects objstore.Store, keys *Keys) (all []Summary, err error) {
	timelines, err := Timelines(ctx, objects, keys)
	if err != nil {
		return nil, err
	}
	for _, tl := range timelines {
		s, err := tl.summary(ctx)
		if err != nil {
			return nil, err
		}
		if s.Last > 0 {
			all = append(all, s)
		}
	}
	slices.SortStableFunc(all, func(a, b Summary) int { return a.earliest().Compare(b.earliest()) })
	return all, nil
}

// earliest returns the first time at which the timeline is known to have existed.
func (s *Summary) earliest() time.Time {
	if s.Began.IsZero() && s.Locked != nil {
		return s.End
	}
	return s.Began
}

// summary reads when and how the timeline began, and how far it reaches.
func (tl *Timeline) summary(ctx context.Context) (Summary, error) {
	s := Summary{Timeline: *tl}
	progress, err := tl.LastProgress(ctx)
	if err != nil {
		return s, err
	}
	files, err := tl.Files(ctx)
	if err != nil {
		return s, err
	}
	err = s.findOrigin(ctx, tl, files)
	var end RestorePoint
	if err == nil {
		_, end, err = tl.Newest(ctx, files)
	}
	if IsLocked(err) {
		err = s.markLocked(ctx, tl, files, err)
	}
	if err != nil && !errors.Is(err, ErrEmpty) && !IsLocked(err) {
		return s, err
	}
	s.End = slices.MaxFunc([]time.Time{s.Began, end.Time, progress.Time}, time.Time.Compare)
	s.Last = max(s.Revision, progress.End.Revision, EndOf(files).Revision)
	return s, nil
}

// findOrigin sets when and how tl began. If the record of that is unusable, it guesses from the files.
func (s *Summary) findOrigin(ctx context.Context, tl *Timeline, files []File) (err error) {
	s.Origin, err = tl.readOrigin(ctx)
	if s.guessed = IsUnusable(err); s.guessed {
		s.Origin, err = tl.guessOrigin(ctx, files)
	}
	return err
}

// markLocked records that the keys do not open tl, as the error locked says. It guesses the origin if that is still unknown.
func (s *Summary) markLocked(ctx context.Context, tl *Timeline, files []File, locked error) (err error) {
	if s.Locked = tl.Unlock(ctx); !IsLocked(s.Locked) { // its message is shorter
		s.Locked = locked
	}
	if s.Cluster == 0 {
		s.Origin, err = tl.guessOrigin(ctx, files)
		s.guessed = true
	}
	return err
}

// Alive reports whether the writer of the timeline may still work.
func (s Summary) Alive(now time.Time) bool { return now.Sub(s.End) <= 2*ProgressInterval }

// String describes the timeline for somebody who has to choose.
func (s Summary) String() string {
	text := fmt.Sprintf("cluster %v, revisions %d to %d", s.Cluster, s.Revision, s.Last)
	if s.Began.IsZero() {
		return text
	}
	return fmt.Sprintf("%s, from %s to %s", text, timetext.Format(s.Began), timetext.Format(s.End))
}

// DefaultRevisionBump is the usual distance between the revisions of a cluster and of one that was restored from it.
const DefaultRevisionBump = 1_000_000_000

// BumpAbove returns the multiple of DefaultRevisionBump that raises a restored revision far above the highest known one. It
// stays the same while that one advances a little, so members that are restored one after the other agree.
func BumpAbove(restored, highest ident.Revision) int64 {
	return (int64(max(highest-restored, 0)+DefaultRevisionBump/2)/DefaultRevisionBump + 1) * DefaultRevisionBump
}

// descendsFrom reports whether a timeline has begun with the data of an earlier one, or of the timeline that this one came
// from. Without a recorded parent it judges by the revision bump of a restore, or by the cluster id.
func (s *Summary) descendsFrom(earlier *Summary) bool {
	if s.Parent != "" {
		return s.Parent == earlier.Timeline.Folder || s.Parent == earlier.Parent
	}
	distance := s.Revision - earlier.Revision
	bumped := distance >= DefaultRevisionBump && distance%DefaultRevisionBump <= earlier.Last-earlier.Revision+DefaultRevisionBump/1000
	return bumped || s.guessed && s.Cluster != 0 && s.Cluster == earlier.Cluster
}

// Related returns all timelines that have a common ancestor with all[one], in order and including that one.
func Related(all []Summary, one int) (related []Summary) {
	in := map[int]bool{one: true}
	for grown := true; grown; {
		grown = false
		for i := range all {
			for j := range i {
				if in[i] != in[j] && all[i].descendsFrom(&all[j]) {
					in[i], in[j], grown = true, true, true
				}
			}
		}
	}
	for i, s := range all {
		if in[i] {
			related = append(related, s)
		}
	}
	return related
}

// ChoiceError means that several timelines could be meant.
type ChoiceError struct{ Timelines []Summary }

func (e *ChoiceError) Error() string {
	return fmt.Sprintf("the archive has %d lines that match", len(e.Timelines))
}

// Choose returns the timeline that has a state, if that is beyond doubt. It is so if all timelines are related, and only one of them
// was written at that time, or has that revision. own, if not empty, is the folder of the timeline that the asking cluster writes; only
// this one and its predecessors count then. A locked timeline is an error if it may be the right one.
func Choose(all []Summary, own string, want RecoveryTarget) (Summary, error) {
	if len(all) == 0 {
		return Summary{}, ErrEmpty
	}
	if i := slices.IndexFunc(all, func(s Summary) bool { return own != "" && s.Timeline.Folder == own }); i >= 0 {
		if mine := all[i]; want.Revision >= mine.Revision || want.Revision == 0 && (want.Time.IsZero() || !want.Time.Before(mine.Began)) {
			return mine, nil
		}
		all = Related(all[:i+1], i)
	}
	left := candidates(all, want)
	for _, s := range left {
		if s.Locked != nil && len(all) > 1 {
			return Summary{}, fmt.Errorf("%w; to read another line without that key, name its folder", s.Locked)
		} else if s.Locked != nil {
			return Summary{}, s.Locked
		}
	}
	switch {
	case len(all) > 1 && (len(Related(all, 0)) < len(all) || all[0].earliest().IsZero()):
		return Summary{}, &ChoiceError{all}
	case len(left) > 1:
		return Summary{}, &ChoiceError{left}
	}
	return left[0], nil
}

// candidates returns the timelines that may have a state. If there is none it returns the nearest, so that Find says where that
// begins or ends.
func candidates(all []Summary, want RecoveryTarget) []Summary {
	begun := slices.DeleteFunc(slices.Clone(all), func(s Summary) bool {
		return want.Revision > 0 && want.Revision < s.Revision || !want.Time.IsZero() && want.Time.Before(s.Began)
	})
	left := slices.DeleteFunc(slices.Clone(begun), func(s Summary) bool {
		if want.Revision > 0 {
			return s.Last < want.Revision
		}
		replaced := slices.ContainsFunc(begun, func(later Summary) bool { return later.Began.After(s.End) })
		return !s.End.IsZero() && (replaced || !want.Time.IsZero() && want.Time.Sub(s.End) > ProgressInterval+progressSlack)
	})
	switch {
	case len(begun) == 0:
		return all[:1]
	case len(left) == 0:
		return begun[len(begun)-1:]
	}
	return left
}

// CheckAlone returns an error if a cluster other than that of the timeline own writes to the same location.
func CheckAlone(all []Summary, own string, now time.Time) error {
	i := slices.IndexFunc(all, func(s Summary) bool { return s.Timeline.Folder == own })
	if i < 0 {
		return nil
	}
	related := Related(all, i)
	for _, s := range all {
		predecessor := s.End.Before(all[i].Began) && slices.ContainsFunc(related, func(r Summary) bool { return r.Timeline.Folder == s.Timeline.Folder })
		if s.Timeline.Folder != own && !predecessor && s.Alive(now) {
			return fmt.Errorf("another cluster writes to the same location, in the folder %s (%v); give each cluster its own --archive. This cluster's folder is %s",
				s.Timeline.Folder, s, own)
		}
	}
	return nil
}
