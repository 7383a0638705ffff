package mvcc

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/dictionary"
	"holdfast/internal/storage/store"
)

// A row is one version of a key, stored as a protobuf KeyValue; a tombstone marks a delete. The applier, the goroutine
// that applies committed entries, commits a batch and then publishes its revision to readers. The applied record holds
// the stored revisions and counters. Large answers reserve their memory from a shared budget. After a compaction, each
// member deletes the invisible versions at its own pace ("local deleting").

// NeverCompacted is the compacted revision of a store that was never compacted. It is below 0
// because etcd allows a first compaction to revision 0. FirstRevision is the revision of a new,
// empty store. Both are written into the applied record when a store is created.
const (
	NeverCompacted ident.Revision = -1
	FirstRevision  ident.Revision = 1
)

// The defaults of Options.
const (
	DefaultRowCacheBytes     = 32 << 20
	DefaultAnswerBudgetBytes = 512 << 20
	DefaultEventBytes        = 16 << 20
	DefaultPendingRows       = 1 << 16
	DefaultSpillBytes        = 16 << 20
	DefaultStepChanges       = 1000
	DefaultSegmentKeys       = 1024
	DefaultSkipRecords       = 64
	DefaultRewriteVersions   = 10_000
	DefaultIndexBytes        = 512 << 20
	DefaultIndexSearches     = 1 << 15
	DefaultHashRecords       = 4 << 20
)

// Options configure a Store. A zero value means the default.
type Options struct {
	RowCacheBytes   int64 // size of the row cache; negative for no cache
	EventBytes      int   // maximum size of the events that a Writer keeps of one batch
	PendingRows     int   // writes of one batch that a Writer keeps by key
	SpillBytes      int   // size at which a batch is committed in the middle of a command
	StepChanges     int   // changes of the history that one CompactStep processes
	SegmentKeys     int64 // minimum number of keys between two boundaries of a counting scan
	SkipRecords     int   // steps between two live keys from which later scans seek instead
	RewriteVersions int64 // minimum number of versions for Rewrite and Prune
	IndexBytes      int64 // maximum size of the index of keys; negative for no index
	IndexSearches   int64 // minimum number of table searches before an index of keys is made
	HashRecords     int   // records that an EtcdHash holds at a time, 24 bytes each

	Budgets *Budgets // shared with the other stores of the member; nil means new ones

	NoDictionaries bool // new rows are never packed
}

// Store holds the versions of all keys of a member. Any goroutine may call the methods that read.
// Begin and Publish belong to the applier. CompactStep belongs to one other goroutine.
//
// Range, View, Prefetch and the hashes keep the store open by themselves, and return store.ErrReplaced if it is closed.
// The caller of a method that deletes, rewrites or indexes versions must keep it open.
type Store struct {
	*Budgets
	db          *store.DB
	options     Options
	cache       *rowCache
	countCache  *countCache
	rangeCounts *rangeCounts
	buffers     bufferPool
	hooks       hooks

	revision  atomic.Int64 // published (mvcc.V2)
	compacted atomic.Int64 // published after the revision
	published sync.Cond    // signals a new revision to WholeView
	counts    [3]atomic.Int64
	writer    *Writer // the open Writer, nil if there is none
	// searches counts the searches that an index would save or shorten, since the store was opened or last had one:
	// those for replaced versions and, after WantPrevKV, all. Large rows count by their size.
	searches atomic.Int64
	index    atomic.Pointer[keyIndex]
	spare    writerBuffers // maps and slices for the next Writer
	// unordered is the range of revisions without 'o' records, which order the changes of a revision. Only the applier
	// uses it.
	unordered unorderedRevisions
	// lastOrdered is the last revision that may have 'o' records. When a store is opened, all may.
	lastOrdered atomic.Int64
	compaction  compactState
	replaced    replacedBytes
	dropped     droppedHistory
	keyLength   meanLength // of the keys of recent changes
	// totals is far from revision, so that counting does not share a cache line with it. Every read loads revision.
	totals Totals

	// maker packs rows. Only the applier uses it. It is nil until it is needed.
	maker *dictionary.Trainer
	// retired has the ids of dictionaries that a Purge is about to delete. The maker does not use them.
	retired map[uint64]bool
}

// hooks let a test stop a goroutine at a chosen point. They are nil outside tests.
type hooks struct {
	revisionChosen func() // a reader has chosen its revision and not yet opened an iterator or snapshot
	found          func() // a reader has read and not yet updated the cache or the index of keys
	cached         func() // the applier has updated the cache and not yet published the revision
}

// Counts say how much a Store holds.
type Counts struct {
	LiveKeys  int64 // keys that are not deleted
	LiveBytes int64 // bytes of their latest versions as they are stored
	Versions  int64 // versions that are still there, tombstones included
}

// Open returns the Store of db, at the revision of db's applied record. The row cache starts empty,
// and local deleting continues where it stopped.
func Open(db *store.DB, o Options) (*Store, error) {
	o.RowCacheBytes = cmp.Or(o.RowCacheBytes, DefaultRowCacheBytes)
	o.SegmentKeys = cmp.Or(o.SegmentKeys, DefaultSegmentKeys)
	o.SkipRecords = cmp.Or(o.SkipRecords, DefaultSkipRecords)
	o.RewriteVersions = cmp.Or(o.RewriteVersions, DefaultRewriteVersions)
	o.IndexBytes = cmp.Or(o.IndexBytes, DefaultIndexBytes)
	o.IndexSearches = cmp.Or(o.IndexSearches, DefaultIndexSearches)
	o.EventBytes = cmp.Or(o.EventBytes, DefaultEventBytes)
	o.PendingRows = cmp.Or(o.PendingRows, DefaultPendingRows)
	o.SpillBytes = cmp.Or(o.SpillBytes, DefaultSpillBytes)
	o.StepChanges = cmp.Or(o.StepChanges, DefaultStepChanges)
	o.HashRecords = cmp.Or(o.HashRecords, DefaultHashRecords)
	o.Budgets = cmp.Or(o.Budgets, NewBudgets(0))
	a, err := db.Applied()
	if err != nil {
		return nil, fmt.Errorf("open the versions of keys: %w", err)
	}
	s := &Store{Budgets: o.Budgets, db: db, options: o, cache: newRowCache(o.RowCacheBytes), countCache: new(countCache)}
	if err := s.compaction.open(db); err != nil {
		return nil, fmt.Errorf("open the versions of keys: %w", err)
	}
	if s.unordered, err = readUnordered(db); err != nil {
		return nil, fmt.Errorf("open the versions of keys: %w", err)
	}
	s.published.L = new(sync.Mutex)
	s.lastOrdered.Store(int64(a.Revision))
	s.revision.Store(int64(a.Revision))
	s.compacted.Store(int64(a.Compacted))
	s.setCounts(a.LiveKeys, a.LiveBytes, a.Versions)
	s.estimateReplaced()
	s.searches.Store(int64(db.Metrics().BlobFiles.ReferencedValueSize / bytesPerSearch))
	s.rangeCounts = newRangeCounts(a.LiveKeys, a.Revision, o.SegmentKeys)
	return s, nil
}

// Revision returns the published revision: the newest one that reads may see.
func (s *Store) Revision() ident.Revision { return ident.Revision(s.revision.Load()) }

// Compacted returns the published compacted revision, NeverCompacted if there is none. Reads below it are refused.
func (s *Store) Compacted() ident.Revision { return ident.Revision(s.compacted.Load()) }

// Counts returns how much the store holds at the published revision.
func (s *Store) Counts() Counts {
	return Counts{s.counts[0].Load(), s.counts[1].Load(), s.counts[2].Load() - s.compaction.removed.Load()}
}

func (s *Store) setCounts(keys, bytes, versions int64) {
	s.counts[0].Store(keys)
	s.counts[1].Store(bytes)
	s.counts[2].Store(versions)
}

// resolveRevision returns the revision to read at when a request names r, or the reason to refuse it.
func resolveRevision(r ident.Revision, current, compacted ident.Revision) (ident.Revision, error) {
	switch {
	case r <= 0:
		return current, nil
	case r > current:
		return 0, ErrFutureRevision
	case r < compacted:
		return 0, ErrCompacted
	}
	return r, nil
}

// Range answers r. The latest version of a single key comes from the row cache if it is there.
// Everything else is read through a new iterator, without a snapshot. The errors are ErrCompacted,
// ErrFutureRevision, ErrAnswerTooLarge, the error of ctx, or a failure of the store.
func (s *Store) Range(ctx context.Context, r command.Range) (Answer, error) {
	return s.answer(ctx, r, s.budget.waiting())
}

// answer serves a range request from the cache of latest versions or from Pebble. how says how a large answer gets its
// memory. If a compaction overtakes a read of the latest revision, it begins again.
func (s *Store) answer(ctx context.Context, r command.Range, how readOptions) (Answer, error) {
	s.totals.Ranges.Add(1)
	for {
		head := s.Revision()
		rev, err := resolveRevision(r.Revision, head, s.Compacted())
		if err != nil {
			return Answer{}, err
		}
		if pointRead(&r) {
			if a, ok := s.cachedAnswer(&r, rev, head); ok {
				return a, nil
			}
		}
		if s.hooks.revisionChosen != nil {
			s.hooks.revisionChosen()
		}
		if err := s.db.EnterForKeys(); err != nil {
			return Answer{}, err
		}
		it, err := openVersions(s.db, r.Interval)
		if err != nil {
			s.db.Leave()
			return Answer{}, err
		}
		// Deleting starts after the compacted revision is published. The iterator was opened before this load, so it
		// has every version at or above the compacted revision seen here (mvcc.V4).
		if rev < s.Compacted() {
			it.Close()
			s.db.Leave()
			if r.Revision > 0 {
				return Answer{}, ErrCompacted
			}
			continue
		}
		defer s.db.Leave()
		return s.read(ctx, r, it, rev, head, how)
	}
}

// CachedRange answers a read of a single key at the published revision, if the row cache knows the key.
// It never waits for a disk. The answer needs no Release.
func (s *Store) CachedRange(r *command.Range) (Answer, bool) {
	if r.Revision != 0 || !pointRead(r) {
		return Answer{}, false
	}
	head := s.Revision()
	a, known := s.cachedAnswer(r, head, head)
	if known {
		s.totals.Ranges.Add(1)
	}
	return a, known
}

// read answers r at revision rev from the iterator it, and closes it. head is the revision for the response header. A
// single small row takes a fast path; everything else runs as a query.
func (s *Store) read(ctx context.Context, r command.Range, it *pebble.Iterator, rev, head ident.Revision, how readOptions) (a Answer, err error) {
	sc := s.newScan(it, r.Interval, rev)
	needsQuery := true
	if how.pointRead(&r) {
		a, needsQuery, err = s.readPoint(&r, sc, rev, head)
	}
	if needsQuery && err == nil {
		q := s.newQuery(ctx, r, sc, how)
		q.countCache = s.countCache
		if r.Interval.Shape != command.Point && !r.Interval.Empty() {
			q.rangeCounts = s.rangeCounts
		}
		a, err = q.run(head)
		s.db.NoteScan(it, func() (_, _ []byte) { return bounds(r.Interval) })
	}
	if closing := closeVersions(it); err == nil && closing != nil {
		a.Release()
		return Answer{}, closing
	}
	return a, err
}

// pointRead reports whether r asks for one key and uses none of the rarer options.
func pointRead(r *command.Range) bool {
	return r.Interval.Shape == command.Point && !r.CountOnly && !r.KeysOnly && !r.Filtered()
}

// pointRead reports whether r is a point read whose answer has the usual form.
func (o *readOptions) pointRead(r *command.Range) bool {
	return o.rowsOf == nil && o.chunk == nil && pointRead(r)
}

// pointBody returns the body of a response with one stored row.
func pointBody(stored []byte) ([]byte, error) {
	n := unpackedLen(stored)
	b := append(make([]byte, 0, fieldHeaderLen(n)+n+2), tagKvs)
	b, err := appendUnpacked(binary.AppendUvarint(b, uint64(n)), stored)
	return append(b, tagCount, 1), err
}

// pointAnswer returns the answer with a body from pointBody, or for a nil body the answer for an absent key.
func pointAnswer(body []byte, head ident.Revision) Answer {
	if body == nil {
		return Answer{Revision: head}
	}
	return Answer{Body: body, Revision: head, Count: 1, Kvs: 1}
}

// fieldHeaderLen returns how many bytes a field's tag and length take, for a row or value of this size.
func fieldHeaderLen(row int) int { return 1 + protowire.SizeVarint(uint64(row)) }

// cachedAnswer answers a point read from the row cache.
func (s *Store) cachedAnswer(r *command.Range, rev, head ident.Revision) (Answer, bool) {
	body, known := s.cache.get(r.Interval.Start, rev, pointBody)
	return pointAnswer(body, head), known
}

// readPoint answers a read of one key at rev from the iterator of sc, and caches the result if rev is head, the store's
// current revision. If large is true there is no answer: the value is so big that memory must be reserved first.
func (s *Store) readPoint(r *command.Range, sc *scan, rev, head ident.Revision) (a Answer, large bool, err error) {
	key := r.Interval.Start
	sc.seek = appendVersionKey(make([]byte, 0, len(key)+2+suffixLen), key, rev)
	found := sc.it.(storeCursor).SeekPrefixGE(sc.seek)
	if !found {
		if err := sc.err(); err != nil {
			return Answer{}, false, err
		}
	}
	var row []byte
	mod := rev
	if found {
		if row, err = sc.encoded(); err != nil {
			return Answer{}, false, err
		}
		if unpackedLen(row) > unreservedBytes {
			return Answer{}, true, nil
		}
		if _, mod, found = splitVersionKey(sc.it.Key()); !found {
			return Answer{}, false, corrupt("a key of the versions has no revision: %x", sc.it.Key())
		}
		if found = len(row) != tombstoneLen; !found {
			row = nil
		}
	}
	if s.hooks.found != nil {
		s.hooks.found()
	}
	// The cache holds latest versions. A version found at an older revision may have been replaced since.
	if rev == head {
		s.cache.fill(key, row, mod, rev)
	}
	if !found {
		return Answer{Revision: head}, false, nil
	}
	body, err := pointBody(row)
	return pointAnswer(body, head), false, err
}
