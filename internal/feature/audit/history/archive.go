package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// Archive reads history that the store has compacted from the cluster's timeline: the archive's folder for one unbroken
// history. A base backup is a file with the whole state, and a piece is a file with the revisions to read from it. A recovery window
// is a range that can be restored, and a restore test is a test restore. Any goroutine may use an Archive.
type Archive struct {
	source Source
	slots  chan struct{}
}

// Source provides the cluster's timeline of the archive.
type Source interface {
	// Timeline returns nil while no timeline is known.
	Timeline() *archive.Timeline
	// Report returns what is known of the archive without reading it.
	Report() archive.Report
}

// The limits of what is read out of an archive: requests that are answered at a time, and files that each of them
// opens at a time.
const (
	maxArchiveReads = 2
	maxOpenFiles    = 8
)

// NewArchive returns an Archive.
func NewArchive(s Source) *Archive {
	return &Archive{source: s, slots: make(chan struct{}, maxArchiveReads)}
}

// Describe returns what is known of the archive, and with contents what is in it.
func (a *Archive) Describe(ctx context.Context, contents bool) (*holdfastpb.ArchiveResponse, error) {
	r := a.source.Report()
	m := &holdfastpb.ArchiveResponse{Place: r.Location, Line: r.Timeline, Writing: r.Writing, Revision: int64(r.Revision), Failure: r.Failure}
	if !r.Time.IsZero() {
		m.Time = r.Time.UnixNano()
	}
	if !r.FailingSince.IsZero() {
		m.FailingSince = r.FailingSince.UnixNano()
	}
	if !contents || r.Timeline == "" {
		return m, nil
	}
	timeline, release, err := a.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	found, err := timeline.Verify(ctx, nil)
	if err != nil {
		return nil, err
	}
	all, err := archive.Summarize(ctx, timeline.ObjectStore, timeline.Keys)
	if err != nil {
		return nil, err
	}
	if err := archive.CheckAlone(all, timeline.Folder, time.Now()); err != nil && m.Failure == "" {
		m.Failure = err.Error()
	}
	if len(found.Windows) == 0 && m.Failure == "" {
		m.Failure = "nothing can be restored until a new base is written: there is no usable base"
	}
	for _, s := range found.Windows {
		size := int64(0)
		for _, f := range s.Files {
			size += f.Size
		}
		m.Stretches = append(m.Stretches, &holdfastpb.Stretch{FirstRevision: int64(s.First.Position.Revision), FirstTime: s.First.Time.UnixNano(),
			LastRevision: int64(s.Last.Position.Revision), LastTime: s.Last.Time.UnixNano(), Bytes: size})
	}
	t, tried, err := timeline.LastRestoreTest(ctx)
	if _, unusable := archive.UnusableFile(err); unusable {
		err = nil // the leader runs a new restore test
	}
	if tried {
		m.Trial = &holdfastpb.ArchiveTrial{Time: t.Time.UnixNano(), Revision: int64(t.Revision), Nanoseconds: int64(t.Took), Failure: t.Failure}
	}
	return m, err
}

// errNoTimeline means that the archive has nothing of this cluster yet.
var errNoTimeline = errors.New("the archive was not found yet")

// acquire waits for one of the maxArchiveReads slots. The caller frees the slot with leave.
func (a *Archive) acquire(ctx context.Context) (timeline *archive.Timeline, release func(), err error) {
	if timeline = a.source.Timeline(); timeline == nil {
		if failure := a.source.Report().Failure; failure != "" { // a missing key, for example
			return nil, nil, fmt.Errorf("%w: %s", errNoTimeline, failure)
		}
		return nil, nil, errNoTimeline
	}
	select {
	case a.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	return timeline, func() { <-a.slots }, nil
}

// findInArchive adds older versions from the archive, newest first. If the archive cannot be read, the result says so and has what the
// store still holds of those revisions.
func (p *Reader) findInArchive(ctx context.Context, a *result, q query) error {
	err := p.searchArchive(ctx, a, &q)
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	a.missing = fmt.Sprintf("the archive cannot be read: %v", err)
	if p.View == nil {
		return err
	}
	if n := len(a.versions); n > 0 && a.versions[n-1].revision <= p.View.Compacted() {
		return nil
	}
	return p.findInStore(ctx, a, q)
}

// searchArchive adds the archived versions that q asks for to a. It fails if the archive has lost files, or
// has files of two histories, among the revisions that the answer covers.
func (p *Reader) searchArchive(ctx context.Context, a *result, q *query) error {
	timeline, release, err := p.Archive.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	progress, expected, err := timeline.ExpectedRanges(ctx)
	if _, unusable := archive.UnusableFile(err); err != nil && !unusable {
		return err
	}
	files, err := timeline.Files(ctx)
	if err != nil {
		return err
	}
	if err := p.searchFiles(ctx, a, q, timeline, files); err != nil {
		return err
	}
	// The answer covers these revisions.
	first, last := q.since, q.until
	if n := len(a.versions); a.more && n > 0 {
		first = a.versions[n-1].revision
	}
	if q.after.revision != 0 {
		last = min(last, q.after.revision)
	}
	for _, loss := range archive.LostRanges(files, files, progress, expected) {
		if loss.Last >= first && loss.First <= last {
			return loss
		}
	}
	return timeline.CheckOneHistory(ctx, files, archive.Position{Revision: first}, archive.Position{Revision: min(last, math.MaxInt64-1), Index: math.MaxUint64})
}

// searchFiles adds versions from the files of the archive to a, newest first, until q.limit is reached. It
// records in a.first from which revision on the answer has no gap, and in a.missing why it has one before.
func (p *Reader) searchFiles(ctx context.Context, a *result, q *query, timeline *archive.Timeline, files []archive.File) error {
	sources := archive.RevisionSources(files)
	if len(sources) == 0 {
		return archive.ErrEmpty
	}
	complete := true // everything after what was read is complete
	a.missing = ""
	if end := sources[len(sources)-1].Until; p.View != nil && end < q.until {
		complete, a.missing = false, fmt.Sprintf("changes from revision %d to %d were compacted, and are not in the archive", end+1, q.until)
		newest := *q
		newest.since = max(q.since, end+1)
		before := len(a.versions)
		if err := p.findInStore(ctx, a, newest); err != nil || a.more {
			return err
		}
		q.limit -= len(a.versions) - before
		q.until = end
	}
	slices.Reverse(sources)
	sources = slices.DeleteFunc(sources, func(source archive.FileRevisions) bool {
		return source.After >= q.until || source.Until < q.since || q.after.revision != 0 && source.After >= q.after.revision
	})
	for len(sources) > 0 && q.limit > 0 {
		n := min(maxOpenFiles, len(sources))
		pages, err := searchSources(ctx, timeline, sources[:n], *q)
		if err != nil {
			return err
		}
		for i, found := range pages {
			source := &sources[i]
			switch {
			case !complete: // a newer gap has fixed a.first already
			case a.first != math.MaxInt64 && source.Until+1 < a.first:
				complete, a.missing = false, fmt.Sprintf("the archive does not have all changes before revision %d", a.first)
			case source.BaseOnly && source.Until <= mvcc.FirstRevision: // nothing was there before
				a.first = mvcc.FirstRevision
			case source.BaseOnly:
				complete, a.first = false, min(a.first, source.Until+1)
				a.missing = fmt.Sprintf("the archive does not have all changes before revision %d", a.first)
			case found.completeFrom > source.After+1:
				complete, a.first = false, min(a.first, found.completeFrom)
				a.missing = fmt.Sprintf("changes before revision %d were compacted before they were archived", a.first)
			default:
				a.first = min(a.first, source.After+1)
			}
			versions := found.sorted()
			n := min(len(versions), q.limit)
			a.versions = append(a.versions, versions[:n]...)
			if q.limit -= n; found.more || q.limit == 0 {
				a.more, a.missing = true, ""
				return nil
			}
		}
		sources = sources[n:]
	}
	return nil
}

type filePage struct {
	page
	completeFrom ident.Revision
}

// searchSources reads several files at the same time.
func searchSources(ctx context.Context, timeline *archive.Timeline, sources []archive.FileRevisions, q query) ([]filePage, error) {
	pages, failures := make([]filePage, len(sources)), make([]error, len(sources))
	var reading sync.WaitGroup
	for i, source := range sources {
		reading.Go(func() {
			own := q
			own.since, own.until = max(q.since, source.After+1), min(q.until, source.Until)
			pages[i].query = own
			failures[i] = pages[i].read(ctx, timeline, source.File)
		})
	}
	reading.Wait()
	return pages, cmp.Or(failures...)
}

// keysOf returns the range of archive rows that holds the versions of the query's keys.
func keysOf(q *query) archive.KeyRange {
	first, end := mvcc.PrefixBounds(q.interval)
	return archive.KeyRange{First: first, End: end, Single: q.interval.Shape == 0}
}

// read adds the versions in one file that the query wants.
func (p *filePage) read(ctx context.Context, timeline *archive.Timeline, f archive.File) error {
	r, whole, err := timeline.OpenKeyRange(ctx, &f, keysOf(&p.query))
	if err != nil {
		return err
	}
	p.completeFrom = whole
	for r.Next() {
		row := r.Row()
		key, rev := mvcc.UserKey(row.Key), ident.Revision(row.At)
		if !p.wants(key, rev) {
			continue
		}
		v := version{key: bytes.Clone(key), revision: rev, deleted: row.Deleted}
		if row.UnixTime != 0 {
			v.at = time.Unix(row.UnixTime, 0)
		}
		if row.Author != nil {
			v.caller, v.cause = &row.Author.Caller, row.Author.Cause
		}
		if !row.Deleted {
			decoded, err := mvcc.DecodeRow(row.Record)
			if err != nil {
				return fmt.Errorf("%w: %w", archive.ErrDamaged, err)
			}
			v.fill(decoded, p.query.values)
			v.value = bytes.Clone(v.value)
		}
		p.add(v)
	}
	return r.Err()
}

// keysInArchive calls visit for the rows that keys had at a revision.
func (p *Reader) keysInArchive(ctx context.Context, q query, revision ident.Revision, visit func(mvcc.Row) error) error {
	timeline, release, err := p.Archive.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	files, err := timeline.Files(ctx)
	if err != nil {
		return err
	}
	chain, err := archive.FilesTo(files, archive.Position{Revision: revision})
	if err != nil {
		return err
	}
	if err := timeline.CheckOneHistory(ctx, files, chain[0].End, archive.Position{Revision: revision, Index: chain[len(chain)-1].End.Index}); err != nil {
		return err
	}
	readers, failures := make([]*archive.Reader, len(chain)), make([]error, len(chain))
	keys := keysOf(&q)
	var opening sync.WaitGroup
	slots := make(chan struct{}, maxOpenFiles)
	for i := range chain {
		slots <- struct{}{}
		opening.Go(func() {
			defer func() { <-slots }()
			var completeFrom ident.Revision
			readers[i], completeFrom, failures[i] = timeline.OpenKeyRange(ctx, &chain[i], keys)
			if failures[i] == nil && i == len(chain)-1 && revision < completeFrom {
				failures[i] = fmt.Errorf("%w: revision %d was compacted before it was archived; the next complete revision is %d", archive.ErrGap, revision, completeFrom)
			}
		})
	}
	opening.Wait()
	if err := cmp.Or(failures...); err != nil {
		return err
	}
	return archive.VisitState(archive.NewMerge(readers), archive.ResolvedTarget{Revision: revision}, func(r *archive.Row) error {
		if r.Key[0] != store.FamilyVersion {
			return nil
		}
		row, err := mvcc.DecodeRow(r.Record)
		if err != nil {
			return fmt.Errorf("%w: %w", archive.ErrDamaged, err)
		}
		return visit(row)
	})
}

// archivedRevisionAt returns the revision of a time, and when the cluster had it. An answer has no room for a warning, so that
// is an error, unless the store shows that nothing has changed since.
func (p *Reader) archivedRevisionAt(ctx context.Context, by time.Time) (ident.Revision, time.Time, error) {
	timeline, release, err := p.Archive.acquire(ctx)
	if err != nil {
		return 0, time.Time{}, err
	}
	defer release()
	plan, err := timeline.Find(ctx, archive.RecoveryTarget{Time: by, KeysOnly: true})
	if plan.Warning != nil && (p.View == nil || p.View.Revision() != plan.Target.Revision) {
		err = fmt.Errorf("%w: %w", archive.ErrOutOfRange, plan.Warning)
	}
	return plan.Target.Revision, plan.Time, err
}

// notInArchive reports whether an error means that the archive does not cover the request, as opposed to a failed read.
func notInArchive(err error) bool {
	for _, e := range []error{archive.ErrEmpty, archive.ErrOutOfRange, archive.ErrGap, errNoTimeline} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
