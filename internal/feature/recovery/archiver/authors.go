package archiver

import (
	"errors"
	"slices"
	"time"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/changelog"
	"holdfast/internal/storage/store"
)

// addAuthors sets the time of each version of a key, and its caller if the changelog (the record of requests) has it.
func (a *Archiver) addAuthors(snap *snapshot, rows []archive.Row) (err error) {
	var versions []*archive.Row
	for i := range rows {
		if rows[i].Key[0] == store.FamilyVersion {
			versions = append(versions, &rows[i])
		}
	}
	if len(versions) == 0 {
		return nil
	}
	finder, err := changelog.OpenFinder(snap.Snapshot)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, finder.Close()) }()
	slices.SortFunc(versions, func(a, b *archive.Row) int { return int(int64(a.At) - int64(b.At)) }) // the changelog is in this order
	for i, r := range versions {
		if i > 0 && r.At == versions[i-1].At {
			r.UnixTime, r.Author = versions[i-1].UnixTime, versions[i-1].Author
			continue
		}
		revision := ident.Revision(r.At)
		if at, ok := a.Times.MadeAt(revision); ok {
			r.UnixTime = at.Unix()
		}
		n, c, ok, err := finder.Find(revision)
		if err != nil {
			return err
		}
		if ok {
			r.UnixTime = n.Wall / int64(time.Second)
			r.Author = &archive.Author{Caller: n.Callers[c.Caller].Caller, Cause: c.Cause(revision)}
		}
	}
	return nil
}
