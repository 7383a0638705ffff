package snapshot

import "fmt"

// Writer makes chunks from records that its caller chooses, in any order. It is used for the
// records that have changed since another snapshot. It needs memory for one chunk.
type Writer struct {
	emit   func(chunk []byte) error
	chunk  int
	buffer []byte
	last   []byte // previous key in the current chunk
	number uint64
	totals totals
}

// NewWriter returns a Writer that passes each complete chunk to emit, beginning with the head. A
// chunk is valid during the call.
func NewWriter(h Header, emit func(chunk []byte) error) (*Writer, error) {
	w := &Writer{emit: emit, chunk: chunkBytes}
	w.buffer = appendHeader(beginChunk(nil), h)
	return w, w.seal(kindHead)
}

// Add adds a record. The error is that of emit.
func (w *Writer) Add(key, value []byte) error {
	w.buffer = appendRecord(w.buffer, w.last, key, value)
	w.last = append(w.last[:0], key...)
	w.totals.records++
	w.totals.bytes += uint64(len(key) + len(value))
	if len(w.buffer)-headLen < w.chunk {
		return nil
	}
	return w.seal(kindRecords)
}

// Finish emits the remaining records and the end.
func (w *Writer) Finish() error {
	if len(w.buffer) > headLen {
		if err := w.seal(kindRecords); err != nil {
			return err
		}
	}
	w.buffer = appendEnd(w.buffer, w.totals)
	return w.seal(kindEnd)
}

// seal completes the buffer as a chunk of this kind, emits it, and begins the next one.
func (w *Writer) seal(kind byte) error {
	w.totals.chain(w.buffer[headLen:])
	if err := w.emit(sealChunk(w.buffer, kind, w.number)); err != nil {
		return fmt.Errorf("pass on chunk %d: %w", w.number, err)
	}
	w.number++
	w.last = w.last[:0]
	w.buffer = beginChunk(w.buffer)
	return nil
}
