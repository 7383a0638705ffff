package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// Archive reads the history that the store has compacted from the cluster's timeline in the archive, and from the
// timelines before it. Any goroutine may use it.
type Archive struct {
	source Source
	links  LinkFunc
	slots  chan struct{}
}

// Source provides the cluster's timeline of the archive.
type Source interface {
	// Timeline returns nil while no timeline is known.
	Timeline() *archive.Timeline
	// Report returns what is known of the archive without reading it.
	Report() *holdfastpb.ArchiveResponse
}

// maxArchiveReads is how many requests are answered from an archive at a time.
const maxArchiveReads = 2

// NewArchive returns an Archive.
func NewArchive(s Source, links LinkFunc) *Archive {
	return &Archive{source: s, links: links, slots: make(chan struct{}, maxArchiveReads)}
}

// Describe returns what is known of the archive, and with contents what is in it.
func (a *Archive) Describe(ctx context.Context, contents bool) (*holdfastpb.ArchiveResponse, error) {
	m := a.source.Report()
	if !contents || m.Line == "" {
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
		m.Stretches = append(m.Stretches, &holdfastpb.Stretch{FirstRevision: int64(s.First.Position.Revision), FirstTime: s.First.Time.UnixNano(),
			LastRevision: int64(s.Last.Position.Revision), LastTime: s.Last.Time.UnixNano(), Bytes: archive.TotalSize(s.Files)})
	}
	t, tried, err := timeline.LastRestoreTest(ctx)
	if tried {
		m.Trial = &holdfastpb.ArchiveTrial{Time: t.Time.UnixNano(), Revision: int64(t.Revision), Nanoseconds: int64(t.Took), Failure: t.Failure}
	}
	return m, archive.IgnoreUnusable(err) // the leader runs a new restore test
}

// errNoTimeline means that the archive has nothing of this cluster yet.
var errNoTimeline = errors.New("the archive was not found yet")

// acquire waits for one of the maxArchiveReads slots. It returns the cluster's timeline, and release, which frees the slot.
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
func (p *Reader) findInArchive(ctx context.Context, answer *result, q query) error {
	err := p.searchArchive(ctx, answer, q)
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	answer.missing = fmt.Sprintf("the archive cannot be read: %v", err)
	if p.View == nil {
		return err
	}
	if n := len(answer.versions); n > 0 && ident.Revision(answer.versions[n-1].Revision) <= p.View.Compacted() {
		return nil
	}
	return p.findInStore(ctx, answer, q)
}

// searchArchive adds the archived versions that q asks for to the answer, timeline by timeline.
func (p *Reader) searchArchive(ctx context.Context, answer *result, q query) error {
	timeline, release, err := p.Archive.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	answer.missing = ""
	reader, past := p, lineage{timeline: timeline, links: p.Archive.links}
	for {
		link, err := past.link(ctx)
		if err != nil {
			return err
		}
		own := q
		if link.Parent != nil { // the first base backup repeats versions that the parent has
			own.since = max(q.since, link.Shared+1)
		}
		if err := reader.searchTimeline(ctx, answer, &own, past.timeline); err != nil {
			return err
		}
		if link.Parent == nil {
			if answer.missing != "" && link.Advice != "" {
				answer.missing += "; " + link.Advice
			}
			return nil
		}
		if link.adjoins(answer.first) {
			answer.first, answer.missing = link.Shared+1, ""
		}
		if answer.more = answer.more || own.limit == 0; answer.more || q.since > link.Shared {
			return nil
		}
		past.follow(link)
		q.limit, q.until = own.limit, min(q.until, link.Shared)
		reader = &Reader{Archive: p.Archive} // the store cannot fill a gap at the end of an earlier timeline
	}
}

// searchTimeline adds the versions in one timeline that q asks for to the answer. It fails if the timeline has lost
// files, or has files of two histories, among the revisions that the answer covers.
func (p *Reader) searchTimeline(ctx context.Context, answer *result, q *query, timeline *archive.Timeline) error {
	progress, expected, err := timeline.ExpectedRanges(ctx)
	if archive.IgnoreUnusable(err) != nil {
		return err
	}
	files, err := timeline.Files(ctx)
	if err != nil {
		return err
	}
	if err := p.searchFiles(ctx, answer, q, timeline, files); err != nil {
		return err
	}
	// The answer covers these revisions.
	first, last := q.since, q.until
	if n := len(answer.versions); answer.more && n > 0 {
		first = ident.Revision(answer.versions[n-1].Revision)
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

// searchFiles adds versions from the files of the archive to the answer, newest first, until q.limit is reached. It
// records in answer.first from which revision on the answer has no gap, and in answer.missing why it has one before.
func (p *Reader) searchFiles(ctx context.Context, answer *result, q *query, timeline *archive.Timeline, files []archive.File) error {
	sources := archive.RevisionSources(files)
	if len(sources) == 0 {
		return archive.ErrEmpty
	}
	if end := sources[len(sources)-1].Until; p.View != nil && end < q.until { // the store may have what the archive lacks
		answer.missing = fmt.Sprintf("changes from revision %d to %d were compacted, and are not in the archive", end+1, q.until)
		newest, before := *q, len(answer.versions)
		newest.since = max(q.since, end+1)
		if err := p.findInStore(ctx, answer, newest); err != nil || answer.more {
			return err
		}
		q.limit, q.until = q.limit-(len(answer.versions)-before), end
	}
	slices.Reverse(sources)
	sources = slices.DeleteFunc(sources, func(source archive.FileRevisions) bool {
		return source.After >= q.until || source.Until < q.since
	})
	// Earlier pages have read the files before the place at which this one continues. They are no gap.
	for len(sources) > 0 && q.after.revision != 0 && sources[0].After >= q.after.revision {
		answer.extendComplete(sources[0], 0)
		sources = sources[1:]
	}
	for batch := range slices.Chunk(sources, archive.ParallelReads) {
		if q.limit <= 0 {
			break
		}
		pages, err := archive.InParallel(batch, func(f *archive.FileRevisions) (*filePage, error) {
			page := new(filePage)
			return page, page.read(ctx, timeline, *f, *q)
		})
		if err != nil {
			return err
		}
		for i, found := range pages {
			answer.extendComplete(batch[i], found.completeFrom)
			versions := found.sorted()[:min(len(found.found), q.limit)]
			answer.versions = append(answer.versions, versions...)
			if q.limit -= len(versions); found.more || q.limit == 0 {
				answer.more = true
				return nil
			}
		}
	}
	return nil
}

// extendComplete takes account of the next older file of the archive. answer.first, the revision from which on the answer lacks
// nothing, is lowered by the revisions of that file, or answer.missing says why it stops. The file has every version from
// completeFrom on.
func (answer *result) extendComplete(source archive.FileRevisions, completeFrom ident.Revision) {
	switch {
	case answer.missing != "": // a newer gap has fixed answer.first already
	case answer.first != math.MaxInt64 && source.Until+1 < answer.first: // a gap after this file; MaxInt64 means that nothing was read yet
		answer.missing = fmt.Sprintf("the archive does not have all changes before revision %d", answer.first)
	case source.BaseOnly && source.Until <= mvcc.FirstRevision: // nothing was there before
		answer.first = mvcc.FirstRevision
	case source.BaseOnly:
		answer.first = min(answer.first, source.Until+1)
		answer.missing = fmt.Sprintf("the archive does not have all changes before revision %d", answer.first)
	case completeFrom > source.After+1:
		answer.first = min(answer.first, completeFrom)
		answer.missing = fmt.Sprintf("changes before revision %d were compacted before they were archived", answer.first)
	default:
		answer.first = min(answer.first, source.After+1)
	}
}

type filePage struct {
	page
	completeFrom ident.Revision
}

// keysOf returns the range of archive rows that holds the versions of some keys.
func keysOf(keys command.Interval) archive.KeyRange {
	first, end := mvcc.PrefixBounds(keys)
	return archive.KeyRange{First: first, End: end, Single: keys.Shape == 0}
}

// read adds the versions in one file that q asks for.
func (p *filePage) read(ctx context.Context, timeline *archive.Timeline, source archive.FileRevisions, q query) error {
	q.since, q.until = max(q.since, source.After+1), min(q.until, source.Until)
	r, err := timeline.OpenKeyRange(ctx, &source.File, keysOf(q.interval))
	if err != nil {
		return err
	}
	p.query, p.completeFrom = q, r.CompleteFrom
	for r.Next() {
		row := r.Row()
		key, rev := mvcc.UserKey(row.Key), ident.Revision(row.At)
		if !p.wants(key, rev) {
			continue
		}
		v := &holdfastpb.Version{Key: bytes.Clone(key), Revision: int64(rev), Deleted: row.Deleted, Time: row.UnixTime * int64(time.Second)}
		if row.Author != nil {
			setAuthor(v, &row.Author.Caller, row.Author.Cause)
		}
		if !row.Deleted {
			decoded, err := mvcc.DecodeRow(row.Record)
			if err != nil {
				return fmt.Errorf("%w: %w", archive.ErrDamaged, err)
			}
			setRow(v, decoded, q.values)
			v.Value = bytes.Clone(v.Value)
		}
		p.add(v)
	}
	return r.Err()
}

// keysInArchive calls visit for the rows that keys had at a revision.
func (p *Reader) keysInArchive(ctx context.Context, keys command.Interval, revision ident.Revision, visit func(mvcc.Row) error) error {
	timeline, release, err := p.Archive.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	past := lineage{timeline: timeline, links: p.Archive.links}
	return past.search(ctx, func(o archive.Origin) bool { return revision < o.Revision }, func() error {
		if err := past.checkShared(revision); err != nil {
			return err
		}
		return keysInTimeline(ctx, past.timeline, keys, revision, visit)
	})
}

// keysInTimeline is keysInArchive for one timeline. If that lacks the revision, it fails before it calls visit.
func keysInTimeline(ctx context.Context, timeline *archive.Timeline, keys command.Interval, revision ident.Revision,
	visit func(mvcc.Row) error) error {
	files, err := timeline.NeededFiles(ctx)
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
	readers, err := archive.InParallel(chain, func(f *archive.File) (*archive.Reader, error) {
		return timeline.OpenKeyRange(ctx, f, keysOf(keys))
	})
	if err != nil {
		return err
	}
	if complete := readers[len(readers)-1].CompleteFrom; revision < complete {
		return fmt.Errorf("%w: revision %d was compacted before it was archived; the next complete revision is %d", archive.ErrGap, revision, complete)
	}
	return archive.VisitState(readers, archive.ResolvedTarget{Revision: revision}, func(r *archive.Row) error {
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

// archivedRevisionAt looks up in the archive which revision was current at a time, and when the cluster had it. If the archive
// warns that later changes may be missing, that is an error, unless the store is still at that revision.
func (p *Reader) archivedRevisionAt(ctx context.Context, by time.Time) (ident.Revision, time.Time, error) {
	timeline, release, err := p.Archive.acquire(ctx)
	if err != nil {
		return 0, time.Time{}, err
	}
	defer release()
	var plan archive.Plan
	past := lineage{timeline: timeline, links: p.Archive.links}
	err = past.search(ctx, func(o archive.Origin) bool { return by.Before(o.Began) }, func() (err error) {
		plan, err = past.timeline.Find(ctx, archive.RecoveryTarget{Time: by, KeysOnly: true})
		own, reached := past.timeline == timeline, plan.Target.Revision
		// If the store is still at that revision, the archive cannot lack a later change.
		unchanged := own && p.View != nil && p.View.Revision() == reached
		if plan.Warning != nil && !unchanged {
			err = fmt.Errorf("%w: %w", archive.ErrOutOfRange, plan.Warning)
		}
		if beyond, ok := errors.AsType[*archive.BeyondError](err); ok && !own {
			reached, err = beyond.Known.Position.Revision, fmt.Errorf("%w; %s", err, adviceFrom)
		}
		return cmp.Or(past.checkShared(reached), err)
	})
	return plan.Target.Revision, plan.Time, err
}

// notInArchive reports whether an error means that the archive does not cover the request, as opposed to a failed read.
func notInArchive(err error) bool {
	return errors.Is(err, archive.ErrEmpty) || errors.Is(err, archive.ErrOutOfRange) || errors.Is(err, archive.ErrGap) || errors.Is(err, errNoTimeline)
}
