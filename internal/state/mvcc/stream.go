package mvcc

import (
	"context"
	"math"

	"holdfast/internal/state/command"
)

// firstChunk is the maximum number of keys in the first chunk of a stream.
const firstChunk = 10

// chunkSizer adapts the number of keys per chunk of a stream to the size of the chunks.
type chunkSizer struct {
	keys  int64
	bytes int // target size of a chunk
}

func newChunkSizer(chunkBytes int) *chunkSizer {
	return &chunkSizer{keys: firstChunk, bytes: chunkBytes}
}

// sent records the size of the last chunk.
func (p *chunkSizer) sent(size int) {
	if size < p.bytes/2 {
		p.keys = min(2*p.keys, math.MaxInt32)
	} else if size > 2*p.bytes {
		p.keys = max(1, p.keys/2)
	}
}

// RangeStream sends the answer to r in chunks, all of one revision. The first chunk has at most ten
// keys. After that the number of keys doubles while a chunk takes less than half of chunkBytes, and
// halves when it takes more than twice chunkBytes. A chunk ends early at twice chunkBytes.
//
// Only the last chunk has Revision, More and Count. Revision 0 in the others means that they have no header.
//
// send takes ownership of the chunk. It must call Release when the bytes have been sent, also if it fails; until then
// they count against the memory budget of all answers. A chunk in key order never waits for the budget: like an answer
// of TryRange it is built only if there is much room, and otherwise has Rows, which send must read before it returns. A
// compaction does not affect a running stream. The errors are those of Range, before the first chunk, and the error of
// send.
//
// If r sorts by anything but the key, the keys come in the same order as from Range. The answer is
// then read completely before the first chunk is sent, and may not be larger than Range allows.
func (v *View) RangeStream(ctx context.Context, r command.Range, chunkBytes int, send func(Answer) error) error {
	v.store.totals.Ranges.Add(1)
	if r.CountOnly {
		a, err := v.answer(ctx, r, v.store.budget.waiting())
		if err != nil {
			return err
		}
		return send(a)
	}
	if r.Target != command.TargetKey {
		return v.streamSorted(ctx, r, chunkBytes, send)
	}
	left := r.Limit
	if left <= 0 {
		left = math.MaxInt64
	}
	sent, pace := int64(0), newChunkSizer(chunkBytes)
	bytesPerKey := 0 // in the last chunk
	for {
		r.Limit = min(pace.keys, left)
		guess := int(min(r.Limit, int64(2*chunkBytes))) * bytesPerKey
		how := v.store.budget.streaming()
		how.chunk = &chunk{guess: min(guess+guess/16, 2*chunkBytes), maxBytes: 2 * chunkBytes}
		a, err := v.buildOrMeasure(ctx, r, how)
		if err != nil {
			return err
		}
		left -= int64(a.Kvs)
		sent += int64(a.Kvs)
		r.Interval.Start = append(how.chunk.lastKey, 0)
		if !a.More || left == 0 {
			return v.finish(ctx, a, command.Range{Interval: r.Interval, Revision: r.Revision, CountOnly: true}, sent, send)
		}
		bytesPerKey = a.Len() / max(1, a.Kvs)
		a.More, a.Count, a.Revision = false, 0, 0
		if err := send(a); err != nil {
			return err
		}
		pace.sent(a.Len())
	}
}

// finish sends a, the last chunk of a stream, with the count of the whole interval. sent is the number of keys in all
// chunks. If the limit left keys out, the request rest counts them.
func (v *View) finish(ctx context.Context, a Answer, rest command.Range, sent int64, send func(Answer) error) error {
	a.Count = sent
	if a.More {
		counted, err := v.answer(ctx, rest, v.store.budget.waiting())
		if err != nil {
			a.Release()
			return err
		}
		a.Count += counted.Count
	}
	a.Body = appendTail(a.Body, a.More, a.Count)
	return send(a)
}

// chunk makes a query read one chunk of a stream. The answer ends before the first row beyond the limit or maxBytes. It
// has no tail, and the keys after it are not counted.
type chunk struct {
	guess    int // the expected length; 0 if there is no estimate
	maxBytes int
	lastKey  []byte // set by the query
}
