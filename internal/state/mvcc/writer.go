package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"unsafe"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/batch"
	"holdfast/internal/storage/store"
)

// A row is one version of a key, stored as a protobuf KeyValue, and packed if its value is compressed with a
// dictionary. A tombstone marks a delete. The history has a record for each change, numbered within its revision by
// sub. The applier, the goroutine that applies committed entries, commits a batch and then publishes it to readers. A
// spill commits a full batch in the middle of a command. The index of keys is an optional table in memory with the
// revisions of each key's latest version.

// Effect is called with every change of a key, in order. row is the row that was put or, for a delete, a Row with only
// key and mod revision. It is valid until Effect returns. The machine adds it to the running digest.
type Effect func(deleted bool, row Row)

// Writer applies the commands of one batch. Only the applier uses it. Rows that it returns may be
// kept unless a method says otherwise. If the store fails, the methods panic with a store.Failure.
type Writer struct {
	store  *Store
	batch  *batch.Batch
	effect Effect
	meter  Meter // may be nil

	base          ident.Revision // revision published when the Writer was opened
	live          int64          // number of live keys at base
	revision      ident.Revision // revision of the last finished command that changed keys
	compacted     ident.Revision
	open          bool // a command is being executed
	changed       bool // the current command has changed a key
	packs         bool // rows may be packed
	newDictionary bool // the batch has a new dictionary
	sub           uint32
	unordered     unorderedRevisions

	wantPrevKV bool // set by WantPrevKV

	// The sizes of large responses, for Fits: that of the current command, and those before it.
	responseBytes, earlierResponseBytes int

	counts        Counts
	addedKeyBytes int64        // see AddedKeys
	deltas        []countDelta // their keys alias those of rows

	// rows holds this Writer's writes by key. If they exceed Options.PendingRows, the Writer overflows: it reads its
	// writes back from the batch and the store, and Publish empties the row cache.
	rows       map[string]pendingWrite
	overflowed bool
	// puts is kept by an overflowed Writer for the current command: the number of the change that put a key last.
	puts map[string]uint32

	events        []Event
	eventBytes    int
	firstEvent    int // index of the current command's first event
	firstUnlisted ident.Revision
	deleted       Deleted // by the current command

	arena arena
	// replaced is the size of the rows that the batch has replaced or deleted.
	replaced int64
	// versionsFound counts the searches in the store that found a version, and versionsMissed the others.
	versionsFound, versionsMissed int64
	// last is the row that Get returned last. A command that compares a key usually writes it next.
	// A second search would count towards creating a keyIndex, which cannot answer compares.
	last Row
	// pointIter reads single keys from the store. It is nil until it is needed, and after a spill.
	pointIter *pebble.Iterator
	key       []byte
	record    []byte
	history   []byte
}

// pendingWrite is the last write of a key. After a delete, row has only key and mod revision.
type pendingWrite struct {
	row     Row
	stored  []byte // the row in the form in which it is stored
	deleted bool
	sub     uint32
}

// Begin returns a Writer for b, which may hold the commands of several entries. Only one Writer is open at a time;
// Publish or Discard ends it. effect, if not nil, is called for every change of a key.
func (s *Store) Begin(b *batch.Batch, effect Effect) *Writer {
	invariant.Check(s.writer == nil, "a writer is opened before the last one was published")
	w := &Writer{
		store: s, batch: b, effect: effect,
		base: s.Revision(), revision: s.Revision(), compacted: s.Compacted(), unordered: s.unordered,
		counts: Counts{s.counts[0].Load(), s.counts[1].Load(), s.counts[2].Load()}, // live keys, live bytes, versions
		rows:   s.spare.rows, events: s.spare.events[:0],
	}
	clear(s.spare.events)
	s.spare.rows, s.spare.events = nil, nil
	if w.rows == nil {
		w.rows = make(map[string]pendingWrite)
	}
	w.live = w.counts.LiveKeys
	s.writer = w
	return w
}

// Discard ends a Writer whose batch will not be committed.
func (w *Writer) Discard() {
	w.closeIterator()
	if w.newDictionary {
		w.store.maker = nil // it has a dictionary that is not stored
	}
	if w.store.writer == w {
		w.store.writer = nil
	}
}

// writerBuffers holds the map and the slice of the last Writer for reuse by the next one, unless
// they have become large.
type writerBuffers struct {
	rows   map[string]pendingWrite
	events []Event

	mostRows int // the largest size that rows has had
}

const spareRows = 1 << 10

// sparseFactor is the ratio of a map's largest size to its present one above which it counts as mostly empty.
const sparseFactor = 16

// recycleBuffers keeps the map and the slice of w for the next Writer, unless they are large. A map never shrinks, and
// each batch walks and clears all of its slots. So one that is mostly empty is not kept either.
func (s *Store) recycleBuffers(w *Writer) {
	s.spare.mostRows = max(s.spare.mostRows, len(w.rows))
	if s.spare.mostRows <= min(spareRows, sparseFactor*max(len(w.rows), 1)) && !w.overflowed {
		clear(w.rows)
		s.spare.rows = w.rows
	} else {
		s.spare.mostRows = 0
	}
	w.rows = nil
	if cap(w.events) <= spareRows {
		s.spare.events = w.events
	}
}

// Publish makes the writes of w visible. The batch must have been committed to Pebble. The row
// cache is updated before the revision is published, so that a reader that sees the revision sees
// no older row. The compacted revision comes last (mvcc.V2).
func (s *Store) Publish(w *Writer) {
	invariant.Check(s.writer == w && !w.open, "a writer is published that is not the open one, or in the middle of a command")
	w.closeIterator()
	index := s.index.Load()
	if w.overflowed {
		s.cache.clear(w.revision)
	} else {
		for key, p := range w.rows {
			latest := p.row
			if p.deleted {
				latest = Row{}
			}
			if index != nil {
				index.update(p.row.Key(), latest)
			}
			s.cache.update(xxhash.Sum64String(key), key, p.stored, p.row.Mod, latest.Version > 1)
		}
	}
	if s.hooks.cached != nil {
		s.hooks.cached()
	}
	s.setCounts(w.counts.LiveKeys, w.counts.LiveBytes, w.counts.Versions)
	s.replaced.add(w.revision, w.replaced)
	s.keyLength.publish()
	s.rangeCounts.publish(w.deltas, !w.overflowed, w.counts.LiveKeys, w.revision)
	s.published.L.Lock()
	s.revision.Store(int64(w.revision))
	s.compacted.Store(int64(w.compacted))
	s.published.L.Unlock()
	s.published.Broadcast()
	s.createOrDropIndex(w.overflowed)
	s.unordered = w.unordered
	s.writer = nil
	s.recycleBuffers(w)
}

// BeginCommand starts a command. All its changes get the revision after the current one (mvcc.V1).
func (w *Writer) BeginCommand() {
	invariant.Check(!w.open, "a command begins inside another")
	w.open, w.changed, w.sub, w.firstEvent = true, false, 0, len(w.events)
	w.puts, w.deleted = nil, Deleted{}
	w.responseBytes, w.earlierResponseBytes = 0, w.earlierResponseBytes+w.responseBytes
}

// EndCommand ends the command and reports whether it changed anything. If so, the revision has grown by one.
func (w *Writer) EndCommand() (changed bool) {
	invariant.Check(w.open, "a command ends that has not begun")
	w.open = false
	if w.changed {
		w.revision++
	}
	return w.changed
}

// Revision returns the latest revision that a read through w sees. That is the revision of the
// current command if it has changed something, otherwise that of the last command that did.
func (w *Writer) Revision() ident.Revision {
	if w.open && w.changed {
		return w.revision + 1
	}
	return w.revision
}

// Compacted returns the compacted revision, including compactions by w.
func (w *Writer) Compacted() ident.Revision { return w.compacted }

// Compact sets the compacted revision to rev. The versions are deleted later, by each member on its own (see
// CompactStep). The errors are ErrCompacted, if rev is not above the compacted revision, and ErrFutureRevision.
func (w *Writer) Compact(rev ident.Revision) error {
	switch {
	case rev <= w.compacted:
		return ErrCompacted
	case rev > w.Revision():
		return ErrFutureRevision
	}
	w.compacted = rev
	return nil
}

// Changes returns the events of the batch. The next Writer reuses the slice, but not the memory
// that the events refer to.
func (w *Writer) Changes() Changes {
	return Changes{Events: w.events, Unlisted: w.firstUnlisted, Last: w.revision}
}

// Fill sets the revision, the compacted revision and the counters in a to their values after this batch. If the batch
// is spilled in the middle of a command, the revision is the one before the command.
func (w *Writer) Fill(a *store.Applied) {
	a.Revision, a.Compacted = w.revision, w.compacted
	a.LiveKeys, a.LiveBytes, a.Versions = w.counts.LiveKeys, w.counts.LiveBytes, w.counts.Versions
}

// Live returns the number and the size of the live keys, with the changes of this batch.
func (w *Writer) Live() (keys, bytes int64) { return w.counts.LiveKeys, w.counts.LiveBytes }

// WantPrevKV makes the Writer look up the previous version for every event of the batch, even if that takes a search.
func (w *Writer) WantPrevKV() { w.wantPrevKV = true }

// Put writes key and returns the version that it replaced, or the zero Row.
func (w *Writer) Put(key, value []byte, lease ident.LeaseID) (prev Row) {
	prev, _ = w.Get(key)
	w.put(key, value, lease, prev)
	return prev
}

// Replace writes key, and returns the version that it replaced or the zero Row. Unlike Put it may take that from the
// in-memory index of keys and save a search on disk. prev then has only revisions, version number and lease.
func (w *Writer) Replace(key, value []byte, lease ident.LeaseID) (prev Row) {
	if w.wantPrevKV || w.overflowed { // watchers need the bytes, or the index may be stale for this batch
		return w.Put(key, value, lease)
	}
	known := false
	if _, writtenInBatch := w.rows[string(key)]; !writtenInBatch {
		prev, known = w.store.index.Load().latest(key, w.live)
	}
	if !known {
		found, missed := w.versionsFound, w.versionsMissed
		prev, _ = w.Get(key)
		if w.versionsFound > found || w.versionsMissed > missed && len(value) >= indexedValueBytes {
			w.store.searches.Add(1)
		}
	}
	w.put(key, value, lease, prev)
	return prev
}

// put adds a new version of key to the batch, at the revision of the current command, and updates the counters and the
// history. prev is the key's latest version, or the zero Row.
func (w *Writer) put(key, value []byte, lease ident.LeaseID, prev Row) {
	existed := prev.Exists()
	rev := w.revision + 1
	create, version := rev, int64(1)
	if existed {
		create, version = prev.Create, prev.Version+1
	}
	previous, repeated := w.previousRevision(key, prev)
	buffer, row := appendRow(w.arena.take(rowSize(key, value)), key, value, create, rev, version, lease)
	w.arena.keep(len(buffer))

	stored := w.packed(key, value, row)
	w.key = appendVersionKey(w.key[:0], key, rev)
	w.batch.Set(w.key, stored)
	if len(stored) >= store.LargeValueBytes {
		w.store.searches.Add(int64(len(stored) / bytesPerSearch))
	}
	if !existed {
		w.counts.LiveKeys++
		w.addedKeyBytes += store.KeyWeight(len(key))
	}
	w.store.totals.Puts.Add(1)
	w.store.totals.PutBytes.Add(int64(len(key) + len(value)))
	w.counts.LiveBytes += row.size() - prev.size()
	if w.meter != nil {
		w.meter.Changed(row.Key(), row.size()-prev.size(), int64(len(key)+len(value)))
	}
	w.replaced += prev.size()
	w.recordChange(pendingWrite{row: row, stored: stored}, prev, previous, repeated)
}

// delete writes a tombstone, which holds the sub revision, for the key of prev. prev is its latest version and must
// exist. It also updates the counters and the history.
func (w *Writer) delete(prev Row) {
	rev := w.revision + 1
	key := prev.Key()
	previous, repeated := w.previousRevision(key, prev)
	n := rowSize(key, nil)
	var row Row
	if w.overflowed && w.firstUnlisted != 0 {
		// The batch is so large that neither its writes nor its events are kept in memory. So nothing refers to this
		// row later, and there may be millions: its buffer is reused.
		w.record, row = appendRow(w.record[:0], key, nil, 0, rev, 0, 0)
	} else {
		var buffer []byte
		buffer, row = appendRow(w.arena.take(n), key, nil, 0, rev, 0, 0)
		w.arena.keep(len(buffer))
	}
	w.key = appendVersionKey(w.key[:0], key, rev)
	var tombstone [tombstoneLen]byte
	binary.BigEndian.PutUint32(tombstone[:], w.sub)
	w.batch.Set(w.key, tombstone[:])
	w.deleted.Add(key)
	w.counts.LiveKeys--
	w.addedKeyBytes -= store.KeyWeight(len(key))
	w.counts.LiveBytes -= prev.size()
	if w.meter != nil {
		w.meter.Changed(row.Key(), -prev.size(), 0)
	}
	w.replaced += prev.size()
	if w.firstUnlisted == 0 && !repeated && w.eventBytes <= w.store.options.EventBytes {
		// The event may outlive the memory that prev refers to.
		prev.Encoded = append(w.arena.take(len(prev.Encoded)), prev.Encoded...)
		w.arena.keep(len(prev.Encoded))
	}
	w.recordChange(pendingWrite{row: row, deleted: true}, prev, previous, repeated)
}

// recordChange adds a put or delete to the history, to the batch's writes by key, to the watch events and to the
// digest. prev is the version that it replaces, and previous the key's mod revision before this command. repeated says
// that the command has changed the key before. Beyond their limits, writes and events are no longer kept in memory.
func (w *Writer) recordChange(p pendingWrite, prev Row, previous ident.Revision, repeated bool) {
	invariant.Check(w.open, "a key changes outside a command")
	invariant.Check(w.sub != lastSub, "a command has too many changes")
	rev := w.revision + 1
	p.sub = w.sub
	key := p.row.Key()
	w.key = appendHistoryKey(w.key[:0], rev, w.sub)
	w.history = appendChange(w.history[:0], change{deleted: p.deleted, previous: previous, key: key})
	w.batch.Set(w.key, w.history)
	w.recordOrder(p, repeated)
	w.store.keyLength.add(len(key))
	if !repeated {
		w.counts.Versions++
	}
	w.sub++
	w.changed = true
	if !w.overflowed {
		if name := unsafe.String(unsafe.SliceData(key), len(key)); p.deleted {
			w.deltas = append(w.deltas, countDelta{rev, name, -1})
		} else if !prev.Exists() {
			w.deltas = append(w.deltas, countDelta{rev, name, 1})
		}
		if len(w.rows) < w.store.options.PendingRows {
			w.rows[unsafe.String(unsafe.SliceData(key), len(key))] = p
		} else {
			w.overflow()
		}
	}
	if w.overflowed && !p.deleted {
		if w.puts == nil {
			w.puts = make(map[string]uint32)
		}
		w.puts[string(key)] = p.sub
	}
	if w.firstUnlisted == 0 { // the events still fit in memory; watchers read later ones from the history
		const eventCost = 128
		if repeated || int64(len(prev.Encoded)) < prev.size() { // its value was not read
			prev = Row{}
		}
		w.eventBytes += len(p.row.Encoded) + len(prev.Encoded) + eventCost
		if w.eventBytes <= w.store.options.EventBytes {
			w.events = append(w.events, Event{Revision: rev, Sub: p.sub, Deleted: p.deleted, Row: p.row, Previous: previous, Before: prev})
		} else {
			clear(w.events[w.firstEvent:])
			w.events, w.firstUnlisted = w.events[:w.firstEvent], rev
		}
	}
	if w.effect != nil {
		w.effect(p.deleted, p.row)
	}
}

// overflow bounds memory: it drops the writes by key, except for the keys that the current command has put. Their
// number is limited by the size of a request.
func (w *Writer) overflow() {
	puts := make(map[string]uint32)
	for key, p := range w.rows {
		if !p.deleted && p.row.Mod == w.revision+1 {
			puts[key] = p.sub
		}
	}
	w.overflowed, w.rows, w.deltas, w.puts = true, nil, nil, puts
}

// previousRevision returns the mod revision of the version of key that was live before the current command, 0 if there
// was none. prev is the latest version. If the command has changed key already, repeated is true and that earlier
// change is marked as superseded. Its row moves into the history, because the store has only one version of a key per
// revision.
func (w *Writer) previousRevision(key []byte, prev Row) (previous ident.Revision, repeated bool) {
	rev := w.revision + 1
	if !w.changed {
		return prev.Mod, false
	}
	p, known := w.rows[string(key)]
	if !w.overflowed && (!known || p.row.Mod != rev) {
		return prev.Mod, false
	}
	if prev.Exists() && prev.Mod < rev {
		return prev.Mod, false
	}
	// The change is in the batch or, after a spill, in the store.
	w.key = appendVersionKey(w.key[:0], key, rev)
	value, ok := w.batch.Get(w.key)
	if !ok {
		return prev.Mod, false
	}
	sub, row := uint32(0), []byte(nil)
	switch {
	case len(value) == tombstoneLen:
		sub = binary.BigEndian.Uint32(value)
	case known:
		sub, row = p.sub, p.row.Encoded
	default:
		var err error
		row, err = appendUnpacked(nil, value)
		store.Must("read a version of the batch", err)
		sub = w.puts[string(key)]
	}
	w.key = appendHistoryKey(w.key[:0], rev, sub)
	value, ok = w.batch.Get(w.key)
	c, sound := decodeChange(value)
	if !ok || !sound || string(c.key) != string(key) {
		store.Fail("mark a change as superseded", corrupt("the history has no change %d of %q at revision %d", sub, key, rev))
	}
	previous = c.previous
	c.superseded, c.row = true, row
	w.history = appendChange(w.history[:0], c)
	w.batch.Set(w.key, w.history)
	return previous, true
}

// Get returns the latest version of key, including writes by w. It tries the cheapest source first: its own writes, the
// row returned last, the row cache, the in-memory index of keys, the store. If w had too many writes to keep by key
// (overflowed), only the batch and the store are reliable.
func (w *Writer) Get(key []byte) (Row, bool) {
	if p, ok := w.rows[string(key)]; ok {
		if p.deleted {
			return Row{}, false
		}
		return p.row, true
	}
	if w.overflowed {
		return w.find(key)
	}
	if w.last.Exists() && bytes.Equal(w.last.Key(), key) {
		return w.last, true
	}
	b, known := w.store.cache.latest(key, w.base, w.live)
	searched := false
	if !known {
		if r, indexed := w.store.index.Load().latest(key, w.live); !indexed || r.Exists() {
			b = w.readVersion(key, r.Mod)
			searched = true
		}
	}
	if searched && w.wantPrevKV {
		w.store.searches.Add(1)
	}
	if b == nil {
		return Row{}, false
	}
	row, err := DecodeRow(b)
	if err != nil || string(row.Key()) != string(key) {
		store.Fail("read a key", corrupt("the row of %q is not that of its key", key))
	}
	w.last = row
	return row, true
}

// readVersion reads a key from the store. mod is the mod revision of its latest version, or 0 if
// that is not known. A search for one version ends where it is found. The latest one is often in a
// memtable, while the tables below have older versions.
func (w *Writer) readVersion(key []byte, mod ident.Revision) []byte {
	if mod == 0 {
		return w.readLatest(key)
	}
	w.key = appendVersionKey(w.key[:0], key, mod)
	value, closer, err := w.store.db.Get(w.key)
	if errors.Is(err, pebble.ErrNotFound) { // another key has the same hash in the index
		return w.readLatest(key)
	}
	store.Must("read a key", err)
	w.versionsFound++
	b := w.unpackCopy(value)
	store.Must("read a key", closer.Close())
	return b
}

// unpackCopy returns a copy of a stored row in plain form.
func (w *Writer) unpackCopy(value []byte) []byte {
	b, err := appendUnpacked(w.arena.take(unpackedLen(value)), value)
	store.Must("read a key", err)
	w.arena.keep(len(b))
	return b
}

// readLatest returns a copy of the newest stored KeyValue of key, decompressed, or nil if the key is absent or deleted.
// It does not see the batch, so this Writer must not have written the key.
func (w *Writer) readLatest(key []byte) []byte {
	if w.pointIter == nil {
		var err error
		w.pointIter, err = openForLookups(w.store.db, store.FamilyVersion)
		store.Must("read a key", err)
	}
	it := w.pointIter
	w.key = appendVersionKey(w.key[:0], key, latest)
	if !it.SeekPrefixGE(w.key) {
		store.Must("read a key", it.Error())
		w.versionsMissed++
		return nil
	}
	w.versionsFound++
	value, err := it.ValueAndErr()
	store.Must("read a key", err)
	if len(value) == tombstoneLen {
		return nil
	}
	return w.unpackCopy(value)
}

// find reads a key from the batch and the store below it.
func (w *Writer) find(key []byte) (found Row, ok bool) {
	w.Each(command.Interval{Shape: command.Point, Start: key}, func(r Row) bool {
		found, ok = r, true
		return false
	})
	return found, ok
}

// scan returns a scan of the batch and the store below it at revision rev. The caller closes its cursor, and
// does not write before that.
func (w *Writer) scan(lower, upper []byte, rev ident.Revision) *scan {
	s := &scan{it: batchCursor{w.batch.Iter(lower, upper)}, rev: rev}
	if !w.overflowed { // otherwise w no longer knows which keys it has created
		s.skipper = w.store.newSkipper(lower, upper, min(rev, w.base))
		s.skipper.own = w.deltas
	}
	return s
}

// batchCursor is the cursor over a batch and the store below it.
type batchCursor struct{ *batch.Iter }

func (c batchCursor) ValueAndErr() ([]byte, error) { return c.Value(), nil }
func (c batchCursor) Error() error                 { return nil }
func (c batchCursor) Close() error                 { c.Iter.Close(); return nil }

// Each calls visit for the latest version of every key in iv, including writes by w, in key order
// until visit returns false. visit must not write.
func (w *Writer) Each(iv command.Interval, visit func(Row) bool) { w.each(iv, copyRow, visit) }

// EachHead implements Reader.
func (w *Writer) EachHead(iv command.Interval, visit func(Row) bool) { w.each(iv, w.store.head, visit) }

func (w *Writer) each(iv command.Interval, read readRow, visit func(Row) bool) {
	if iv.Empty() {
		return
	}
	lower, upper := bounds(iv)
	s := w.scan(lower, upper, latest)
	defer s.it.Close()
	store.Must("read an interval of keys", visitRows(context.Background(), s, read, visit))
}

// Range answers r as the current command sees the store, including its own writes and the revisions of earlier commands
// of the batch. The errors are ErrCompacted, ErrFutureRevision and ErrAnswerTooLarge. The last one depends on the
// settings of this member. The answer exceeds the budget rather than wait for it.
func (w *Writer) Range(r command.Range) (Answer, error) {
	w.store.totals.Ranges.Add(1)
	head := w.Revision()
	rev, err := resolveRevision(r.Revision, head, w.compacted)
	if err != nil {
		return Answer{}, err
	}
	if rev == head && pointRead(&r) {
		row, ok := w.Get(r.Interval.Start)
		if !ok {
			return Answer{Revision: head}, nil
		}
		body, err := pointBody(row.Encoded)
		return pointAnswer(body, head), err
	}
	if r.Interval.Empty() {
		return Answer{Revision: head}, nil
	}
	if r.CountOnly && rev == head && !w.overflowed {
		count := w.count(r.Interval)
		return Answer{Body: appendTail(nil, false, count), Revision: head, Count: count}, nil
	}
	lower, upper := bounds(r.Interval)
	s := w.scan(lower, upper, rev)
	defer s.it.Close()
	how := readOptions{budget: w.store.budget, await: w.overdraw, throttle: new(scanThrottle)}
	a, err := w.store.newQuery(context.Background(), r, s, how).run(head)
	if errors.Is(err, ErrAnswerTooLarge) {
		return Answer{}, err
	}
	store.Must("read an interval of keys", err)
	return a, nil
}

// overdraw reserves the n bytes of an answer without waiting. The applier copies the answer into its response, so it
// needs room for both.
func (w *Writer) overdraw(r *reservation, _ context.Context, n int64) error {
	err := cmp.Or(r.budget.fits(n), r.budget.checkOverdraft(int64(w.earlierResponseBytes+w.responseBytes)+2*n))
	if err == nil {
		r.force(n)
	}
	return err
}

// Fits returns ErrAnswerTooLarge if an answer of n bytes exceeds the budget for all answers
// together. The applier cannot wait for the budget. So it also fails if that answer, the large ones
// of this batch and those that clients have not read would take more than twice the budget.
func (w *Writer) Fits(n int) error {
	err := w.store.budget.fits(int64(n))
	if err != nil || n <= unreservedBytes {
		w.responseBytes = 0
		return err
	}
	if err = w.store.budget.checkOverdraft(int64(w.earlierResponseBytes + n)); err != nil {
		n = 0
	}
	w.responseBytes = n
	return err
}

func (w *Writer) closeIterator() {
	if w.pointIter != nil {
		w.pointIter.Close()
		w.pointIter = nil
	}
}
