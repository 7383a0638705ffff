package history

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/changelog"
	"holdfast/internal/state/mvcc"
)

// result is a page of versions.
type result struct {
	versions []*holdfastpb.Version
	more     bool           // older ones follow
	first    ident.Revision // the answer is complete from here on
	missing  string         // why it is not before, if something was asked for there
}

// find returns the versions that a query asks for, newest first: from the store, then the compacted ones from the archive.
// Those from the store have no values yet; the caller gets them with load.
func (p *Reader) find(ctx context.Context, q query) (result, error) {
	answer := result{first: math.MaxInt64}
	if p.View != nil {
		compacted := p.View.Compacted()
		answer.first = max(compacted+1, mvcc.FirstRevision)
		newer := q
		if p.Archive != nil {
			newer.since = max(q.since, answer.first)
		}
		if err := p.findInStore(ctx, &answer, newer); err != nil {
			return answer, err
		}
		if answer.more || answer.first <= max(q.since, mvcc.FirstRevision) {
			return answer, nil
		}
		answer.missing = fmt.Sprintf("changes up to revision %d were compacted", compacted)
		q.until = compacted
	}
	if p.Archive == nil {
		return answer, nil
	}
	q.limit -= len(answer.versions)
	if q.limit == 0 { // whether older ones follow is not known, so the caller may ask
		answer.more, answer.missing = true, ""
		return answer, nil
	}
	return answer, p.findInArchive(ctx, &answer, q)
}

// findInStore adds the store's versions that match q to the answer, newest first, with callers and times but without values.
func (p *Reader) findInStore(ctx context.Context, answer *result, q query) error {
	found, err := p.pageByRevision(ctx, q)
	if found == nil && err == nil {
		found, err = p.pageByKey(ctx, q)
	}
	if err != nil {
		return err
	}
	versions := found.sorted()
	answer.versions, answer.more = append(answer.versions, versions...), found.more
	return p.addCallers(versions)
}

// load reads the row of a version that findInStore has found, and its value if value is set. It skips other versions.
func (p *Reader) load(v *holdfastpb.Version, value bool) error {
	if v.Deleted || v.CreateRevision != 0 || p.View == nil {
		return nil
	}
	row, err := p.View.Version(v.Key, ident.Revision(v.Revision))
	if err == nil && row.Exists() {
		setRow(v, row, value)
	}
	return err
}

// addCallers sets who made each version and when, from the changelog, the store's record of requests. A version that is not in it
// only gets its time, from p.Clock. Versions of one revision are adjacent, and share a lookup.
func (p *Reader) addCallers(versions []*holdfastpb.Version) (err error) {
	records, err := changelog.OpenFinder(p.View.Snapshot())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, records.Close()) }()
	var record *changelog.Record
	var change *changelog.Command
	found := false
	for i, v := range versions {
		revision := ident.Revision(v.Revision)
		if i == 0 || v.Revision != versions[i-1].Revision {
			if record, change, found, err = records.Find(revision); err != nil {
				return err
			}
		}
		if !found {
			at, _ := p.Clock.MadeAt(revision)
			v.Time = unixNano(at)
			continue
		}
		v.Time = time.Unix(0, record.Wall).Truncate(time.Second).UnixNano()
		setAuthor(v, &record.Callers[change.Caller].Caller, change.Cause(revision))
	}
	return nil
}
