package mvcc

import (
	"context"
	"math"

	"holdfast/internal/lib/ident"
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
	if v.closed.Load() {
		return ErrClosed
	}
	v.store.totals.Ranges.Add(1)
	rev, err := resolveRevision(r.Revision, v.revision, v.compacted)
	if err != nil {
		return err
	}
	if r.CountOnly {
		a, err := v.answer(ctx, r, readOptions{budget: v.store.budget})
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
	keyBytes := 0 // per key, in the last chunk
	for {
		r.Limit = min(pace.keys, left)
		guess := int(min(r.Limit, int64(2*chunkBytes))) * keyBytes
		c, err := v.chunk(ctx, r, rev, min(guess+guess/16, 2*chunkBytes), 2*chunkBytes)
		if err != nil {
			return err
		}
		left -= int64(c.answer.Kvs)
		sent += int64(c.answer.Kvs)
		rest := command.Interval{Shape: r.Interval.Shape, Start: append(c.lastKey, 0), End: r.Interval.End}
		if !c.answer.More || left == 0 {
			return v.finish(ctx, c.answer, rest, rev, sent, send)
		}
		size := c.answer.Len()
		keyBytes = size / max(1, c.answer.Kvs)
		c.answer.More, c.answer.Count = false, 0
		if err := send(c.answer); err != nil {
			return err
		}
		pace.sent(size)
		r.Interval = rest
	}
}

// finish sends the last chunk. Its count includes the keys that the limit left out. rest is the interval after the
// chunk, and sent the number of keys in all chunks.
func (v *View) finish(ctx context.Context, a Answer, rest command.Interval, rev ident.Revision, sent int64, send func(Answer) error) error {
	a.Count, a.Revision = sent, v.revision
	if a.More {
		counted, err := v.answer(ctx, command.Range{Interval: rest, Revision: rev, CountOnly: true}, readOptions{budget: v.store.budget})
		if err != nil {
			a.Release()
			return err
		}
		a.Count += counted.Count
	}
	a.Body = appendTail(a.Body, a.More, a.Count)
	return send(a)
}

type chunk struct {
	answer  Answer // without tail and revision
	lastKey []byte
}

// chunk reads one chunk, without counting the keys beyond its limit. guess is its expected length.
func (v *View) chunk(ctx context.Context, r command.Range, rev ident.Revision, guess, maxBytes int) (chunk, error) {
	it, err := v.store.open(v.snapshot, &r)
	if err != nil {
		return chunk{}, err
	}
	defer it.Close()
	q := newQuery(ctx, r, &scan{it: storeCursor{it}, rev: rev}, v.store.budget)
	q.isChunk, q.guess, q.maxBytes, q.alloc.buffers = true, guess, maxBytes, &v.store.buffers
	q.throttle.slots, q.alloc.mode, q.view = v.store.scanSlots, bounded, v
	a, err := q.run(0)
	return chunk{a, q.lastKey}, err
}
