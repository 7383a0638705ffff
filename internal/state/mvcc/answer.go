package mvcc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// A row is one version of a key, stored as a protobuf KeyValue; a packed row has a compressed value. A query first
// tries to build its answer in one pass. If the budget that all readers share has no room for that (ErrLarge), the
// answer is measured. One in key order is then streamed as Rows; any other waits for its size and is built. countCache
// and rangeCounts remember how many keys intervals have, so that a count needs no scan.

// Answer is a RangeResponse without its header. Its receiver calls Release when the bytes have been sent.
type Answer struct {
	Rows     *Rows          // if not nil, the field kvs is read from here, and Body has the others
	Body     []byte         // the fields kvs (2), more (3) and count (4) in protobuf encoding
	Revision ident.Revision // the store's revision at the time of the read, for the response header
	Count    int64          // keys in the whole interval, regardless of limit and filters
	Kvs      int            // keys in Body or Rows
	More     bool           // keys were left out because of the limit

	memory *allocator // nil for a small answer to a read of one key
}

// Len returns the length of Rows and Body together.
func (a Answer) Len() int { return a.Rows.Len() + len(a.Body) }

// Release returns the reserved bytes of a to the budget. It may be called more than once, and on the zero Answer.
func (a Answer) Release() {
	if a.memory != nil {
		a.memory.release()
	}
}

// Recycle releases a and lets a later answer reuse the memory of Body. The caller must know that nobody reads Body any
// more; otherwise it calls only Release. Recycle may be called more than once.
func (a Answer) Recycle() {
	a.Release()
	if a.memory != nil && !a.memory.recycled.Swap(true) {
		a.memory.buffers.put(a.Body)
	}
}

// The tags of a RangeResponse's fields.
const (
	tagKvs   = 2<<3 | 2
	tagMore  = 3 << 3
	tagCount = 4 << 3
)

// tailLen is the maximum length of the fields more and count.
const tailLen = 2 + 1 + binary.MaxVarintLen64

// appendTail appends the fields that follow the rows.
func appendTail(dst []byte, more bool, count int64) []byte {
	if more {
		dst = append(dst, tagMore, 1)
	}
	return appendNumber(dst, tagCount, count)
}

// readOptions says how a query gets the memory for its answer.
type readOptions struct {
	budget *budget
	// room is the part of the budget that all reservations together must stay within, for an answer above
	// unreservedBytes to be built in one pass.
	room int64
	// await reserves the size of an answer that has found no room. If it is nil, such an answer is ErrLarge.
	await func(r *reservation, ctx context.Context, n int64) error

	rowsOf   *View         // if set, the answer is only measured, and has Rows of this view
	throttle *scanThrottle // nil for a new one
	chunk    *chunk        // set if the answer is one chunk of a stream
	lookups  *lookups      // set if a read of one key is one of several in the same view
}

// waiting returns the options of a reader that builds every answer, and waits for b if it must.
func (b *budget) waiting() readOptions {
	return readOptions{budget: b, room: b.total, await: (*reservation).wait}
}

// streaming returns the options of a reader that streams an answer in key order unless b has much room.
func (b *budget) streaming() readOptions {
	return readOptions{budget: b, room: min(listBytes, b.total/4)}
}

// query is the state of one Range while it is executed.
type query struct {
	readOptions
	store    *Store
	ctx      context.Context
	r        command.Range
	head     ident.Revision // for the response header; it was published before the scan's iterator was opened
	limit    int64          // at least 1
	form     rowForm
	filters  bool
	scan     *scan
	backward bool // the scan goes from the last key to the first
	rereads  bool // a sorted answer reads its rows twice, because a copy of them would not fit beside it
	alloc    *allocator
	sample   *rowSample // nil until estimateUncounted needs it

	// countCache and rangeCounts are nil in a Writer, which reads revisions that are not published.
	// rangeCounts is also nil for an interval of at most one key.
	countCache  *countCache
	rangeCounts *rangeCounts
	segments    segmentBuilder

	kvs   int
	size  int // of the fields that appendRow has appended or measured
	count int64
	more  bool
}

// newQuery returns the query for r at the revision of sc.
func (s *Store) newQuery(ctx context.Context, r command.Range, sc *scan, how readOptions) *query {
	q := &query{readOptions: how, store: s, ctx: ctx, r: r, limit: r.Limit, filters: r.Filtered(), scan: sc}
	q.alloc = &allocator{reservation: reservation{budget: how.budget}, room: how.room, buffers: &s.buffers}
	if q.throttle == nil {
		q.throttle = &scanThrottle{slots: s.scanSlots}
	}
	if q.limit <= 0 {
		q.limit = math.MaxInt64
	}
	if r.KeysOnly {
		q.form = formNoValue
	}
	q.backward = r.Order == command.OrderDescend && !q.needsSort()
	return q
}

// run executes q and returns its answer; head is the revision for the response header. If the memory budget of all
// answers has no room now (ErrLarge) and q may wait, it measures the answer, reserves that size and builds it again.
func (q *query) run(head ident.Revision) (Answer, error) {
	defer q.throttle.release()
	q.head = head
	body, err := q.build(sizes{})
	if errors.Is(err, ErrLarge) && q.await != nil {
		body, err = q.buildMeasured()
	}
	if err = cmp.Or(err, q.scan.err()); err != nil {
		q.alloc.release()
		return Answer{}, err
	}
	q.alloc.keep(int64(cap(body)))
	if q.chunk == nil {
		body = appendTail(body, q.more, q.count)
	}
	a := Answer{Body: body, Revision: head, Count: q.count, Kvs: q.kvs, More: q.more, memory: q.alloc}
	if q.rowsOf != nil {
		a.Rows = &Rows{ctx: q.ctx, view: q.rowsOf, r: q.r, rev: q.scan.rev, size: q.size, left: q.size}
	}
	return a, nil
}

// buildMeasured builds an answer for which the shared memory budget had no room: it measures the size, waits until that
// is reserved, and reads again. It holds neither memory nor a scan slot while it waits, so that no two queries can wait
// for each other (mvcc.V6).
func (q *query) buildMeasured() ([]byte, error) {
	q.alloc.release()
	need, err := q.measure()
	if err == nil && need.scratch > 0 && int64(need.total()) > q.budget.total {
		q.rereads = true
		need, err = q.measure()
	}
	q.throttle.release()
	if err == nil && need.total() > unreservedBytes {
		err = q.await(&q.alloc.reservation, q.ctx, int64(need.total()))
	}
	if err != nil {
		return nil, err
	}
	q.alloc.measured = true
	return q.build(need)
}

// needsSort reports whether all rows must be collected before the first can be written. That includes descending key
// order without a limit, which is read forwards and then reversed.
func (q *query) needsSort() bool {
	switch {
	case q.r.CountOnly:
		return false
	case q.r.Target != command.TargetKey:
		return true
	default:
		return q.r.Order == command.OrderDescend && q.r.Limit <= 0
	}
}

// build returns the encoded kvs of the RangeResponse, without the fields more and count. need has the buffer sizes if
// the answer was measured before, and is zero otherwise.
func (q *query) build(need sizes) ([]byte, error) {
	q.kvs, q.count, q.more, q.size = 0, 0, false, 0
	var dst []byte
	if need.body > 0 {
		dst = make([]byte, 0, need.body)
	}
	switch {
	case q.r.CountOnly:
		return dst, q.countKeys()
	case q.needsSort() && q.rowsOf == nil: // Rows are as long in both directions
		return q.sorted(dst, need)
	default:
		return q.inScanOrder(dst)
	}
}

// inScanOrder appends the KeyValues of the interval to dst, up to the limit or the size of a stream's chunk, and then
// counts the keys that are left. It caches the counts, so that later pages and reads need no scan for them.
func (q *query) inScanOrder(dst []byte) (_ []byte, err error) {
	scansAll := q.limit == math.MaxInt64 && q.rangeCounts != nil && !q.filters && !q.backward
	if scansAll {
		q.segments.begin(q.r.Interval.Start, q.rangeCounts.segmentKeys())
	}
	var lastKey []byte // of the page
	var upToLast int64 // number of keys up to it
	for ok := q.first(); ok; ok = q.next() {
		chunkIsFull := q.chunk != nil && q.kvs > 0 && q.size >= q.chunk.maxBytes
		if int64(q.kvs) == q.limit || chunkIsFull {
			q.more = true // the scan is on a key that the answer has no room for
			return dst, q.countBeyondLimit(lastKey, upToLast)
		}
		if dst, err = q.appendRow(dst); err != nil {
			return dst, err
		}
		switch key := UserKey(q.scan.prefix); {
		case scansAll:
			q.segments.add(key)
		case q.chunk != nil:
			q.chunk.lastKey = append(q.chunk.lastKey[:0], key...)
		case int64(q.kvs) == q.limit:
			lastKey, upToLast = bytes.Clone(key), q.count
		}
	}
	if scansAll && q.scan.err() == nil {
		q.rangeCounts.insert(q.segments, q.r.Interval.End, q.scan.rev)
	}
	return dst, nil
}

// countBeyondLimit is called when a page is full and more keys follow. etcd's count covers the whole interval, so it
// adds those keys to q.count.
//
// A client that lists in pages would have the rest counted again for each page. So the cache learns the count of the
// next page's interval, which begins after lastKey: the total minus upToLast, the keys up to and including lastKey.
func (q *query) countBeyondLimit(lastKey []byte, upToLast int64) error {
	if q.chunk != nil {
		return nil // a chunk of a stream has no count
	}
	if total, known := q.countCache.get(q.r.Interval, q.scan.rev); known {
		q.count = total
	} else if err := q.countKeys(); err != nil {
		return err
	}
	// After a backward page the next one lies before lastKey, and after a failed scan the count is too low.
	if !q.backward && q.scan.err() == nil {
		q.countCache.putPage(q.r.Interval, lastKey, q.scan.rev, q.count, q.count-upToLast)
	}
	return nil
}

// first moves the scan to the first key that passes the filters, and next to the one after it. They add every key
// that they come to to q.count. If they return false, q.scan.err says whether the scan has failed.
func (q *query) first() bool {
	if q.backward {
		return q.skipFiltered(q.scan.last())
	}
	return q.skipFiltered(q.scan.first())
}

func (q *query) next() bool { return q.skipFiltered(q.move()) }

func (q *query) move() bool {
	if q.backward {
		return q.scan.prev()
	}
	return q.scan.next()
}

// skipFiltered advances the scan to a key that passes the revision filters, and reports whether there is one. ok says
// whether the scan is on a key now. Skipped keys count too: etcd's count ignores the filters.
func (q *query) skipFiltered(ok bool) bool {
	for ; ok; ok = q.move() {
		q.count++
		if err := q.step(); err != nil {
			return q.scan.fail(err)
		}
		if !q.filters {
			return true
		}
		if match, err := q.matches(); err != nil {
			return q.scan.fail(err)
		} else if match {
			return true
		}
	}
	return false
}

// step is called once per key. It lets other goroutines run now and then, and returns the error of ctx.
func (q *query) step() error { return q.throttle.step(q.ctx) }

// matches reports whether the current key of the scan is within the request's minimum and maximum mod and create
// revisions. The bounds are inclusive, and 0 means none.
func (q *query) matches() (bool, error) {
	r := &q.r
	if r.MinMod != 0 && q.scan.mod < r.MinMod || r.MaxMod != 0 && q.scan.mod > r.MaxMod {
		return false, nil
	}
	if r.MinCreate == 0 && r.MaxCreate == 0 {
		return true, nil
	}
	row, err := q.store.head(q.scan)
	return (r.MinCreate == 0 || row.Create >= r.MinCreate) && (r.MaxCreate == 0 || row.Create <= r.MaxCreate), err
}

// appendRow appends the current row of the scan to dst, or only measures it.
func (q *query) appendRow(dst []byte) ([]byte, error) {
	if q.rowsOf != nil && q.form == formWhole {
		row, err := q.store.head(q.scan)
		return dst, cmp.Or(err, q.measureKv(int(row.length)))
	}
	b, err := q.projectedRow()
	if err != nil {
		return dst, err
	}
	return q.appendKv(dst, b)
}

// appendKv appends a stored KeyValue to dst as a kvs field, decompressing its value. If the answer is only measured
// (q.rowsOf is set), it just adds to q.size. The 6 bytes are the most that a field's tag and length take.
func (q *query) appendKv(dst, row []byte) (_ []byte, err error) {
	n := unpackedLen(row)
	if q.rowsOf != nil {
		return dst, q.measureKv(n)
	}
	if room := n + 6 + tailLen; len(dst)+room > cap(dst) {
		expected := q.estimateSize(len(dst))
		if err := q.checkRoom(len(dst), expected); err != nil {
			return dst, err
		}
		if dst, err = q.alloc.grow(dst, room, expected); err != nil {
			return dst, err
		}
	}
	q.kvs++
	q.size += fieldHeaderLen(n) + n
	return appendUnpacked(binary.AppendUvarint(append(dst, tagKvs), uint64(n)), row)
}

// measureKv counts a KeyValue of n bytes for an answer that is only measured.
func (q *query) measureKv(n int) error {
	q.kvs++
	q.size += fieldHeaderLen(n) + n
	return q.throttle.stepBytes(q.ctx, n)
}

// estimateSize predicts the final length of the body, of which size bytes are written: the average so far times the
// cached number of keys, plus 5%. It returns 0 if that number is unknown, or too few keys are written for an average.
func (q *query) estimateSize(size int) int {
	if q.chunk != nil {
		return q.chunk.guess
	}
	if q.rangeCounts == nil || q.filters || q.kvs < 8 {
		return 0
	}
	keys, gaps, ok := q.rangeCounts.count(q.r.Interval.Start, q.r.Interval.End, q.scan.rev)
	if !ok || len(gaps) > 0 {
		return 0
	}
	return int(float64(size) / float64(q.kvs) * float64(min(keys, q.limit)) * 1.05)
}

// projectedRow returns the current KeyValue of the scan as it is stored, possibly compressed, or without its value for
// a keys-only request.
func (q *query) projectedRow() ([]byte, error) {
	if q.form == formWhole {
		return q.scan.encoded()
	}
	row, err := q.store.head(q.scan)
	return row.project(q.form), err
}
