package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/timetext"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// Reader answers requests about the history of keys from a store, an archive, or both.
type Reader struct {
	View    *mvcc.View // nil without a store
	Clock   Clock      // nil without a store
	Archive *Archive   // nil without an archive
}

// Clock knows when revisions were made. ok is false where it does not.
type Clock interface {
	// MadeAt returns when a revision was made.
	MadeAt(revision ident.Revision) (at time.Time, ok bool)
	// RevisionAt returns the last revision that was made by a time, and when it was made, or 0. It refuses an ambiguous time.
	RevisionAt(by time.Time) (revision ident.Revision, at time.Time, err error)
}

// Errors of requests. Their texts are for the caller.
var (
	// ErrRequest means that a request makes no sense.
	ErrRequest = errors.New("the request cannot be answered")
	// ErrUnknown means that the past does not reach back so far.
	ErrUnknown = errors.New("it is not known any more")
)

// The limits of an answer. A part is sent when it has partBytes.
const (
	defaultVersionLimit = 100
	maxVersionLimit     = 10_000
	partBytes           = 512 << 10
)

// Versions answers a request for past versions of keys, newest first. It calls send with responses of about partBytes. The last
// one says whether more versions follow, and from which revision on the history is complete.
func (p *Reader) Versions(ctx context.Context, r *holdfastpb.VersionsRequest, send func(*holdfastpb.VersionsResponse) error) error {
	if r.Limit < 0 || r.Limit > maxVersionLimit || r.Since < 0 || r.Revision < 0 || r.SinceTime < 0 {
		return fmt.Errorf("%w: the limit must be from 0 to %d, and revisions and times must not be negative", ErrRequest, maxVersionLimit)
	}
	q := query{
		interval: command.NewInterval(r.Key, r.RangeEnd), after: position{ident.Revision(r.Revision), r.After},
		since: ident.Revision(r.Since), until: math.MaxInt64, limit: int(r.Limit), values: r.Values,
	}
	q.limit = cmp.Or(q.limit, defaultVersionLimit)
	if r.SinceTime > 0 {
		// If nobody knows the revision of that time, only what is known to be older is left out.
		before, _, err := p.revisionAt(ctx, time.Unix(0, r.SinceTime-1))
		if after, ok := errors.AsType[*archive.BeyondError](err); ok {
			before, err = after.Known.Position.Revision, nil
		} else if discarded, ok := errors.AsType[*discardedError](err); ok {
			before, err = discarded.shared, nil
		}
		if err != nil && (archive.IsUnusable(err) || !errors.Is(err, ErrUnknown)) {
			return err
		}
		q.since = max(q.since, before+1)
	}
	found, err := p.find(ctx, q)
	if err != nil {
		return err
	}
	part, size := &holdfastpb.VersionsResponse{}, 0
	for i, v := range found.versions {
		if err := p.load(v, r.Values); err != nil {
			return err
		}
		part.Versions = append(part.Versions, v)
		if size += memoryOf(v); size >= partBytes {
			if err := send(part); err != nil {
				return err
			}
			part, size = &holdfastpb.VersionsResponse{}, 0
		}
		found.versions[i] = nil // so that its value is freed once it is sent
	}
	part.More, part.First, part.Missing = found.more, int64(found.first), found.missing
	return send(part)
}

// errLimit ends a read at its limit.
var errLimit = errors.New("enough keys")

// Keys answers a request for the keys as they were at a revision or at a time. It calls send with responses of about partBytes.
func (p *Reader) Keys(ctx context.Context, r *holdfastpb.KeysRequest, send func(*holdfastpb.KeysResponse) error) error {
	if r.Limit < 0 || r.Revision < 0 || r.Time < 0 || r.Revision > 0 == (r.Time > 0) {
		return fmt.Errorf("%w: it must have a revision or a time, and no negative number", ErrRequest)
	}
	revision, at := ident.Revision(r.Revision), time.Time{}
	if r.Time > 0 {
		var err error
		if revision, at, err = p.revisionAt(ctx, time.Unix(0, r.Time)); err != nil {
			return err
		}
	} else if p.Clock != nil {
		at, _ = p.Clock.MadeAt(revision)
	}
	part, size, sent := &holdfastpb.KeysResponse{Revision: int64(revision), Time: unixNano(at)}, 0, int64(0)
	err := p.eachKey(ctx, command.NewInterval(r.Key, r.RangeEnd), revision, func(row mvcc.Row) error {
		if r.Limit > 0 && sent == r.Limit {
			part.More = true
			return errLimit
		}
		sent++
		kv := &holdfastpb.KeyValue{Key: row.Key(), CreateRevision: int64(row.Create), ModRevision: int64(row.Mod), Version: row.Version, Lease: int64(row.Lease)}
		if !r.KeysOnly {
			kv.Value = row.Value()
		}
		part.Kvs = append(part.Kvs, kv)
		if size += len(kv.Key) + len(kv.Value) + overhead; size < partBytes {
			return nil
		}
		err := send(part)
		part, size = &holdfastpb.KeysResponse{}, 0
		return err
	})
	if err != nil && !errors.Is(err, errLimit) {
		return err
	}
	return send(part)
}

// eachKey calls visit for the row that each key had at a revision. The store answers if it can.
func (p *Reader) eachKey(ctx context.Context, iv command.Interval, revision ident.Revision, visit func(mvcc.Row) error) error {
	if p.View != nil && (p.Archive == nil || revision >= p.View.Compacted()) {
		return p.View.EachKey(ctx, iv, revision, visit)
	}
	err := p.keysInArchive(ctx, iv, revision, visit)
	if notInArchive(err) {
		return fmt.Errorf("%w what was there at revision %d: %w", ErrUnknown, revision, err)
	}
	return err
}

// revisionAt returns the last revision that was made by a time, and when it was made.
func (p *Reader) revisionAt(ctx context.Context, by time.Time) (revision ident.Revision, at time.Time, err error) {
	if p.Clock != nil {
		revision, at, err = p.Clock.RevisionAt(by)
	}
	if revision == 0 && err == nil {
		if p.Archive == nil {
			return 0, at, fmt.Errorf("%w which revision was current at that time: this member started later, or nothing had changed yet; ask for a revision", ErrUnknown)
		}
		revision, at, err = p.archivedRevisionAt(ctx, by)
	}
	if notInArchive(err) {
		err = fmt.Errorf("%w which revision was current at that time: %w", ErrUnknown, err)
	} else if errors.Is(err, timetext.ErrAmbiguous) {
		err = fmt.Errorf("%w: %w", ErrRequest, err)
	}
	return revision, at, err
}
