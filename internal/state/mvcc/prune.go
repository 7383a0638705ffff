package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// After a compaction each member deletes the versions that no read can see. CompactStep does that in small batches,
// change by change; Prune is the faster way for many versions. The applier is the goroutine that applies committed
// entries. A tombstone marks a delete. An 'o' record holds the order of a version within its revision.

const (
	// pruneSteps is how many versions Prune reads between two calls of rest. Each may need a block
	// of its own from the disk.
	pruneSteps = 16
	// pruneIterVersions is how many versions Prune reads through one iterator. An iterator keeps replaced
	// tables on disk.
	pruneIterVersions = 10_000
	// pruneRangeFrom is how many versions of a key make Prune delete the remaining ones as a range. Pebble examines
	// what each range deletion covers, which takes as long as merging about twenty deletions.
	pruneRangeFrom = 32
	// pruneVersionsPerChange is how many versions Prune reads at most for each change. A client that compacts to
	// the revision of its last compaction, as Kubernetes does, always deletes less than half of them.
	pruneVersionsPerChange = 10
)

// ErrNotPruned means that Prune could not write its tables, for example because the disk is full.
// Nothing has changed, and CompactStep can do the same work.
var ErrNotPruned = errors.New("the versions that go cannot be written down at once")

// Prune does all the work of CompactStep at once, if a large part of all versions is to be deleted.
// Otherwise it returns false.
//
// It reads the versions instead of the history, writes the deletions into tables, and has Pebble ingest all of them
// together. The deletions do not pass through the memtable, so neither the applier nor readers wait. They also reach
// each table of versions together, so Pebble rewrites it once and not for each flush of deletions.
//
// Prune belongs to the caller of CompactStep. rest is called while the store is read. The errors
// are ErrNotPruned, the error of ctx, and failures of the store.
func (s *Store) Prune(ctx context.Context, rest func()) (done bool, err error) {
	// Each revision has at least one change. Transactions and deletions of prefixes have many.
	revisions := s.deletableRevision() - s.compaction.progress.walked.revision
	changes, versions := max(int64(revisions), s.unsweptVersions()), s.Counts().Versions
	if versions < s.options.RewriteVersions || changes < versions/pruneVersionsPerChange {
		return false, nil
	}
	return s.prune(ctx, rest)
}

// prune deletes all versions and history that the compaction has made invisible, by writing the deletions into tables
// that Pebble ingests at once. done is false if there was nothing to do, or after an error. rest is called between
// reads, and may block.
func (s *Store) prune(ctx context.Context, rest func()) (done bool, err error) {
	target := s.deletableRevision()
	if target <= 0 || s.compaction.progress.done >= target {
		return false, nil
	}
	p := pruner{removal: s.db.NewRemoval(), target: target, rest: rest}
	defer p.removal.Close()
	progress, start, end := s.finalProgress(target)
	if start != nil {
		p.write(p.removal.DeleteRange(start, end))
	}
	if err := p.versions(ctx, s); err != nil {
		return false, store.WrapRead("read the versions that a compaction leaves behind", err)
	}
	progress.removed += p.removed
	p.write(p.removal.Set(progressKey, appendProgress(nil, progress)))
	if p.failed == nil {
		p.write(p.removal.Commit(ctx))
	}
	if p.failed != nil {
		return false, fmt.Errorf("%w: %w", ErrNotPruned, p.failed)
	}
	s.compaction.setProgress(progress)
	return true, nil
}

// pruner collects the versions that no read can see.
type pruner struct {
	removal *store.Removal
	target  ident.Revision
	order   *orderWalk
	rest    func()
	removed int64  // number of versions to be deleted
	key     []byte // prefix of the current key, whose last version up to the target has been read
	older   int    // number of versions of the current key to be deleted
	others  []byte // first version of the range to be deleted
	failed  error  // the first error of writing to removal
}

// write remembers the first error of writing.
func (p *pruner) write(err error) {
	p.failed = cmp.Or(p.failed, err)
}

// versions deletes all versions of each key up to the target except the last one, and that one too
// if it is a tombstone.
func (p *pruner) versions(ctx context.Context, s *Store) (err error) {
	// The walk misses no record: those up to the target are written already, and nobody else deletes them.
	if p.order, err = newOrderWalk(s.db); err != nil {
		return err
	}
	defer p.order.close()
	next, end := store.FamilyBounds(store.FamilyVersion)
	for next != nil && p.failed == nil {
		if next, err = p.scanBatch(ctx, s, next, end); err != nil {
			return err
		}
		if err := p.order.renew(s.db); err != nil {
			return err
		}
	}
	p.endKey()
	return p.pause(ctx)
}

func (p *pruner) pause(ctx context.Context) error {
	if p.rest != nil {
		p.rest()
	}
	return ctx.Err()
}

// scanBatch processes up to pruneIterVersions versions from a version on, and returns the version to continue
// at, or nil at the end. A new iterator for each call lets Pebble remove replaced tables.
func (p *pruner) scanBatch(ctx context.Context, s *Store, from, end []byte) (next []byte, err error) {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: end})
	if err != nil {
		return nil, err
	}
	defer it.Close()
	c := storeCursor{it}
	for ok, n := c.First(), 1; ok && p.failed == nil; ok, n = c.Next(), n+1 {
		if n%pruneSteps == 0 {
			if err := p.pause(ctx); err != nil {
				return nil, err
			}
		}
		if n > pruneIterVersions {
			return bytes.Clone(c.Key()), nil
		}
		if err := p.visitVersion(c); err != nil {
			return nil, err
		}
	}
	return nil, it.Error()
}

// visitVersion deletes the current version of c, with the record of its sub revision, if the compaction to p.target
// makes it invisible. Versions come newest first, so a key's first one up to the target stays, unless it is a
// tombstone. From the pruneRangeFrom-th deletion of a key on, endKey deletes the rest as one range.
func (p *pruner) visitVersion(c storeCursor) error {
	at := c.Key()
	prefix, rev, sound := splitVersionKey(at)
	if !sound {
		return corrupt("a key of the versions has no revision: %x", at)
	}
	if !bytes.Equal(prefix, p.key) {
		if rev > p.target {
			return nil
		}
		p.endKey()
		p.key = append(p.key[:0], prefix...)
		if c.ValueLen() != tombstoneLen {
			return nil
		}
	}
	p.removed++
	if p.older++; p.older < pruneRangeFrom {
		p.write(p.removal.Delete(at))
	} else if p.older == pruneRangeFrom {
		p.others = append(p.others[:0], at...)
	}
	record, err := p.order.find(UserKey(prefix), rev)
	if record != nil {
		p.write(p.removal.Delete(record))
	}
	return err
}

// endKey deletes the versions of the current key that are to go as a range.
func (p *pruner) endKey() {
	if p.older >= pruneRangeFrom {
		// Nothing sorts between the last version of the key and this end.
		p.write(p.removal.DeleteRange(p.others, append(p.key, 0)))
	}
	p.older = 0
}
