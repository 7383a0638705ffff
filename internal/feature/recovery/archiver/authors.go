package archiver

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/changelog"
)

// addAuthors fills in when each version of a key was made and, if the store's changelog still has that revision, by whom.
// It sorts versions by revision.
func (a *Archiver) addAuthors(snap *snapshot, versions []archive.Row) (err error) {
	if len(versions) == 0 {
		return nil
	}
	finder, err := changelog.OpenFinder(snap.Snapshot)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, finder.Close()) }()
	slices.SortFunc(versions, func(a, b archive.Row) int { return cmp.Compare(a.At, b.At) }) // the changelog is in this order
	for i := range versions {
		r := &versions[i]
		if i > 0 && r.At == versions[i-1].At {
			r.UnixTime, r.Author = versions[i-1].UnixTime, versions[i-1].Author
			continue
		}
		revision := ident.Revision(r.At)
		if at, ok := a.Times.MadeAt(revision); ok {
			r.UnixTime = at.Unix()
		}
		record, change, ok, err := finder.Find(revision)
		if err != nil {
			return err
		}
		if ok {
			r.UnixTime = record.Wall / int64(time.Second)
			r.Author = &archive.Author{Caller: record.Callers[change.Caller].Caller, Cause: change.Cause(revision)}
		}
	}
	return nil
}
