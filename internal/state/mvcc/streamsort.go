package mvcc

import (
	"context"
	"encoding/binary"

	"holdfast/internal/state/command"
)

// streamSorted sends the answer to a range that is sorted by something other than the key. Separately sorted chunks
// would not be in order, so the answer is read completely, as for Range, and then cut into chunks.
//
// The last chunk holds the memory reservation of the whole answer. A transport sends the chunks in order, so the bytes
// of the others have been sent when the last chunk is released.
func (v *View) streamSorted(ctx context.Context, r command.Range, chunkBytes int, send func(Answer) error) error {
	last, err := v.answer(ctx, r, v.store.budget.waiting())
	if err != nil {
		return err
	}
	pace := newChunkSizer(chunkBytes)
	for left := int64(last.Kvs); ; {
		kvs, size, err := cutKvs(last.Body, min(pace.keys, left), 2*chunkBytes)
		if err != nil {
			last.Release()
			return err
		}
		if left -= kvs; left == 0 {
			return send(last)
		}
		if err := send(Answer{Body: last.Body[:size:size], Kvs: int(kvs)}); err != nil {
			last.Release()
			return err
		}
		last.Body, last.Kvs = last.Body[size:], int(left)
		pace.sent(size)
	}
}

// cutKvs returns the number and the length of the rows at the front of body that make the next
// chunk. It takes at most keys rows, and none that starts beyond maxBytes.
func cutKvs(body []byte, keys int64, maxBytes int) (kvs int64, size int, err error) {
	for ; kvs < keys && size < maxBytes; kvs++ {
		if size >= len(body) || body[size] != tagKvs {
			return 0, 0, corrupt("an answer has %d rows where more were read", kvs)
		}
		row, n := binary.Uvarint(body[size+1:])
		if n <= 0 || row > uint64(len(body)-size-1-n) {
			return 0, 0, corrupt("row %d of an answer is cut", kvs)
		}
		size += 1 + n + int(row)
	}
	return kvs, size, nil
}
