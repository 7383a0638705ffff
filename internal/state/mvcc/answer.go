package mvcc

import (
	"context"
	"encoding/binary"
	"errors"
	"math"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// A row is one version of a key, stored as a protobuf KeyValue; a packed row has a compressed value. A large answer
// reserves its memory from a budget that all readers share. If the query gets no memory (ErrLarge), it measures the
// answer. It then waits for that size, or returns Rows, which are read only while they are sent. countCache and
// rangeCounts remember how many keys intervals have, so that a count needs no scan.

// Answer is a RangeResponse without its header. Its receiver calls Release when the bytes have been sent.
type Answer struct {
	Rows     *Rows          // if not nil, the field kvs is read from here, and Body has the others
	Body     []byte         // the fields kvs (2), more (3) and count (4) in protobuf encoding
	Revision ident.Revision // the store's revision at the time of the read, for the response header
	Count    int64          // keys in the whole interval, regardless of limit and filters
	Kvs      int            // keys in Body or Rows
	More     bool           // keys were left out because of the limit

	held    *reservation
	buffers *bufferPool
}

// Len returns the length of Rows and Body together.
func (a Answer) Len() int { return a.Rows.Len() + len(a.Body) }

// Release returns the reserved bytes of a to the budget. It may be called more than once, and on the zero Answer.
func (a Answer) Release() {
	if a.held != nil {
		a.held.release()
	}
}

// Recycle releases a and lets a later answer reuse the memory of Body. The caller must know that nobody reads Body any
// more; otherwise it calls only Release. Recycle may be called more than once.
func (a Answer) Recycle() {
	a.Release()
	if a.held == nil || a.buffers == nil {
		return
	}
	a.held.mu.Lock()
	reused := a.held.mu.reused
	a.held.mu.reused = true
	a.held.mu.Unlock()
	if !reused {
		a.buffers.put(a.Body)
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

// appendKv appends one row, or the front of one, as a kvs field.
func appendKv(dst, row []byte) []byte {
	dst = append(dst, tagKvs)
	return codec.AppendSpan(dst, row)
}

// appendTail appends the fields that follow the rows.
func appendTail(dst []byte, more bool, count int64) []byte {
	if more {
		dst = append(dst, tagMore, 1)
	}
	return appendNumber(dst, tagCount, count)
}

// readOptions says how a query gets the memory for its answer.
type readOptions struct {
	budget  *budget
	mode    allocMode
	view    *View // from which Rows are read; nil if the answer must not have any
	hasSlot bool  // the caller holds a slot of the semaphore that limits large reads
}

// query is the state of one Range while it is executed.
type query struct {
	r       command.Range
	limit   int64 // at least 1
	form    rowForm
	filters bool
	scan    *scan
	alloc   allocator
	// countCache and rangeCounts are nil in a Writer, which reads revisions that are not published.
	// rangeCounts is also nil for an interval of at most one key.
	countCache  *countCache
	rangeCounts *rangeCounts
	ctx         context.Context
	view        *View // see readOptions
	throttle    scanThrottle
	segments    segmentBuilder

	// If isChunk is set, the query reads one chunk of a stream. It ends before the first row beyond
	// limit or maxBytes, has no tail, and remembers its last key.
	isChunk  bool
	guess    int // the expected length of the chunk; 0 if there is no estimate
	maxBytes int
	lastKey  []byte

	kvs   int
	size  int // of the fields that appendRow has appended or measured
	count int64
	more  bool
}

// newQuery returns the query for r at the revision of s.
func newQuery(ctx context.Context, r command.Range, s *scan, b *budget) *query {
	q := &query{r: r, limit: r.Limit, scan: s, ctx: ctx, alloc: allocator{budget: b}}
	if q.limit <= 0 {
		q.limit = math.MaxInt64
	}
	if r.KeysOnly && r.Target == command.TargetValue {
		q.form = formNoValue
	} else if r.KeysOnly {
		q.form = formKeysOnly
	}
	q.filters = r.MinMod != 0 || r.MaxMod != 0 || r.MinCreate != 0 || r.MaxCreate != 0
	return q
}

// run executes q. It first tries to build the answer in one pass. head is the revision for the response header.
func (q *query) run(head ident.Revision) (Answer, error) {
	defer q.throttle.release()
	var body []byte
	var rows *Rows
	err := ErrLarge
	if q.alloc.mode != streamed {
		body, err = q.build(sizes{})
	}
	switch mode := q.alloc.mode; {
	case !errors.Is(err, ErrLarge):
	case mode == noWait: // the caller holds a part of the budget and must not wait
		err = errBusy
	case mode == bounded || mode == unreserved || mode == streamed: // the caller can send Rows
		q.alloc.release()
		if body = nil; q.view != nil {
			rows, err = q.measureRows()
		}
	default:
		// The query reserves its whole size at once and holds nothing while it waits, so that no
		// two queries can wait for each other (mvcc.V6).
		q.alloc.release()
		var need sizes
		if need, err = q.measure(); err == nil {
			q.throttle.release()
			if err = q.alloc.await(q.ctx, need.total()); err == nil {
				body, err = q.build(need)
				q.alloc.shrink(need.total() - cap(body))
			}
		}
	}
	if err == nil {
		err = q.scan.err()
	}
	if err != nil {
		q.alloc.release()
		return Answer{}, err
	}
	if !q.isChunk {
		body = appendTail(body, q.more, q.count)
	}
	return Answer{Rows: rows, Body: body, Revision: head, Count: q.count, Kvs: q.kvs, More: q.more, held: q.alloc.held, buffers: q.alloc.buffers}, nil
}

// needsSort reports whether all rows must be collected before the first can be written.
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

// build returns the body without its tail. need is the result of measure, or zero if the answer was not measured.
func (q *query) build(need sizes) ([]byte, error) {
	q.kvs, q.count, q.more, q.size = 0, 0, false, 0
	var dst []byte
	if need.body > 0 {
		dst = make([]byte, 0, need.body)
	}
	switch {
	case q.r.CountOnly:
		return dst, q.countKeys()
	case q.needsSort():
		return q.sorted(dst, need)
	case q.r.Order == command.OrderDescend:
		return q.backward(dst)
	default:
		return q.forward(dst)
	}
}

// forward appends rows in key order up to the limit, then counts the remaining keys. It stores the counts that it
// finds, for later pages and reads.
func (q *query) forward(dst []byte) ([]byte, error) {
	total, known := int64(0), false
	if q.limit < math.MaxInt64 {
		total, known = q.countCache.get(q.r.Interval, q.scan.rev)
	}
	atLast := int64(0) // value of q.count when the last row was appended
	var lastKey []byte
	whole := q.limit == math.MaxInt64 && q.rangeCounts != nil
	if whole {
		q.segments.begin(q.r.Interval.Start, q.rangeCounts.segmentKeys())
	}
	ok := q.scan.first()
	for ; ok && !q.more; ok = q.scan.next() {
		if err := q.step(); err != nil {
			return dst, err
		}
		if q.filters {
			if match, err := q.matches(); err != nil {
				return dst, err
			} else if !match {
				q.count++
				continue
			}
		}
		if int64(q.kvs) == q.limit || q.isChunk && q.kvs > 0 && q.size >= q.maxBytes {
			q.more = true
			break
		}
		q.count++
		if whole {
			q.segments.add(UserKey(q.scan.prefix))
		}
		var err error
		if dst, err = q.appendRow(dst); err != nil {
			return dst, err
		}
		if int64(q.kvs) == q.limit {
			atLast = q.count
			lastKey = append(lastKey[:0], UserKey(q.scan.prefix)...)
		}
	}
	if !ok || q.isChunk {
		if whole && !q.filters && q.scan.err() == nil {
			q.rangeCounts.insert(q.segments, q.r.Interval.End, q.scan.rev)
		}
		return dst, nil
	}
	if known {
		q.count = total
	} else if err := q.countKeys(); err != nil {
		return dst, err
	}
	if q.scan.err() == nil {
		q.countCache.put(q.r.Interval, lastKey, q.scan.rev, q.count, q.count-atLast)
	}
	return dst, nil
}

// backward appends rows in descending key order up to the limit, then counts the remaining keys.
func (q *query) backward(dst []byte) ([]byte, error) {
	for ok := q.scan.last(); ok; ok = q.scan.prev() {
		if err := q.step(); err != nil {
			return dst, err
		}
		if q.filters {
			if match, err := q.matches(); err != nil {
				return dst, err
			} else if !match {
				q.count++
				continue
			}
		}
		if int64(q.kvs) == q.limit {
			q.more = true
			return dst, q.countKeys()
		}
		q.count++
		var err error
		if dst, err = q.appendRow(dst); err != nil {
			return dst, err
		}
	}
	return dst, nil
}

// step is called once per key. It lets other goroutines run now and then, and returns the error of ctx.
func (q *query) step() error { return q.throttle.step(q.ctx) }

// matches applies the four revision filters to the current row of the scan. Their bounds are inclusive.
func (q *query) matches() (bool, error) {
	r := &q.r
	if r.MinMod != 0 && q.scan.mod < r.MinMod || r.MaxMod != 0 && q.scan.mod > r.MaxMod {
		return false, nil
	}
	if r.MinCreate == 0 && r.MaxCreate == 0 {
		return true, nil
	}
	row, err := q.scan.row()
	if err != nil {
		return false, err
	}
	return (r.MinCreate == 0 || row.Create >= r.MinCreate) && (r.MaxCreate == 0 || row.Create <= r.MaxCreate), nil
}

// appendRow appends the current row of the scan to dst, or only measures it.
func (q *query) appendRow(dst []byte) ([]byte, error) {
	b, err := q.projectedRow()
	if err != nil {
		return dst, err
	}
	n := unpackedLen(b)
	builds := q.alloc.mode != streamed
	if need := len(dst) + n + 6 + tailLen; builds && need > cap(dst) {
		var ok bool
		if dst, ok = q.alloc.grow(dst, need-len(dst), q.estimateSize(len(dst))); !ok {
			return dst, ErrLarge
		}
	}
	q.kvs++
	q.size += fieldHeaderLen(n) + n
	if q.isChunk {
		q.lastKey = append(q.lastKey[:0], UserKey(q.scan.prefix)...)
	}
	if !builds {
		return dst, q.throttle.stepBytes(q.ctx, n)
	}
	dst = binary.AppendUvarint(append(dst, tagKvs), uint64(n))
	return appendUnpacked(dst, b)
}

// estimateSize estimates the final length of the body, of which size bytes are written. It returns 0 if
// there is no estimate.
func (q *query) estimateSize(size int) int {
	if q.isChunk {
		return q.guess
	}
	if q.rangeCounts == nil || q.filters || q.isChunk || q.kvs < 8 {
		return 0
	}
	keys, gaps, ok := q.rangeCounts.count(q.r.Interval.Start, q.r.Interval.End, q.scan.rev)
	if !ok || len(gaps) > 0 {
		return 0
	}
	return int(float64(size) / float64(q.kvs) * float64(min(keys, q.limit)) * 1.05)
}

// projectedRow returns as much of the current row of the scan as the request asks for. The result may be packed.
func (q *query) projectedRow() ([]byte, error) {
	b, err := q.scan.encoded()
	if err != nil || q.form == formWhole {
		return b, err
	}
	return q.project(b)
}

// project returns the part of a stored row before the value that the request asks for.
func (q *query) project(b []byte) ([]byte, error) {
	if isPacked(b) {
		b, _ = splitPacked(b) // the head is a whole row without a value
	}
	row, err := DecodeRow(b)
	if err != nil {
		return nil, corrupt("the row of %q: %w", UserKey(q.scan.prefix), err)
	}
	return row.project(q.form), nil
}
