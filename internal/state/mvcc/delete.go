package mvcc

import (
	"bytes"

	"holdfast/internal/lib/invariant"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// DeleteOptions configure a DeleteRange.
type DeleteOptions struct {
	// Prev, if not nil, is called with every deleted row, in key order. The row is valid until Prev returns.
	Prev func(Row)
	// NoValues says that Prev does not need the values of the rows.
	NoValues bool
	// Step, if not nil, is called after every few hundred keys while more may follow. It may call SpillIfFull.
	Step func()
}

// DeleteRange reads deleteBatchRows rows or about deleteBatchBytes bytes before it writes, because
// its own writes would change what it is reading.
const (
	deleteBatchRows  = 512
	deleteBatchBytes = 1 << 20
)

// DeleteRange deletes the keys in iv and returns how many there were. It reads and deletes a few hundred at a time. If
// o.Step spills the batch, memory is bounded for any number of keys.
func (w *Writer) DeleteRange(iv command.Interval, o DeleteOptions) (deleted int64) {
	defer func() {
		if deleted > 0 {
			w.store.totals.Deletes.Add(1)
		}
	}()
	// The scan below avoids reading a large value.
	if known, _ := w.store.index.Load().latest(iv.Start, w.live); iv.Shape == command.Point && known.length < store.LargeValueBytes {
		row, ok := w.Get(iv.Start)
		if !ok {
			return 0
		}
		w.delete(row)
		if o.Prev != nil {
			o.Prev(row)
		}
		return 1
	}
	lower, upper := bounds(iv)
	var rows []Row
	var buffer []byte
	for store.Compare(lower, upper) < 0 {
		var more bool
		rows, buffer, more = w.readBatch(lower, upper, !o.NoValues, rows[:0], buffer[:0])
		for _, row := range rows {
			w.delete(row)
			if o.Prev != nil {
				o.Prev(row)
			}
		}
		deleted += int64(len(rows))
		if !more {
			break
		}
		next := append(bytes.Clone(rows[len(rows)-1].Key()), 0)
		lower = appendPrefix(lower[:0], next)
		if o.Step != nil {
			o.Step()
		}
	}
	return deleted
}

// DeleteNeighbours deletes keys, which must be sorted, by scanning, which is several times faster than a search for
// each. It gives up when at most a quarter of the scanned keys are wanted, and returns how many of the first keys it
// has deleted. deleted is called after each, with a row that may lack its value, and may commit the batch.
func (w *Writer) DeleteNeighbours(keys [][]byte, deleted func(Row)) (n int) {
	var rows []Row
	var buffer []byte
	for n < len(keys) {
		lower, upper := bounds(command.NewInterval(keys[n], append(bytes.Clone(keys[len(keys)-1]), 0)))
		rows, buffer, _ = w.readBatch(lower, upper, false, rows[:0], buffer[:0])
		first := n
		for _, row := range rows {
			if n < len(keys) && bytes.Equal(row.Key(), keys[n]) {
				w.delete(row)
				w.store.totals.Deletes.Add(1)
				deleted(row)
				n++
			}
		}
		if n-first <= len(rows)/4 {
			break
		}
	}
	return n
}

// readBatch appends the live keys in [lower, upper) to rows, with their bytes copied into buffer, until deleteBatchRows
// or the buffer's limit is reached. It returns both slices, and whether keys may be left.
func (w *Writer) readBatch(lower, upper []byte, withValues bool, rows []Row, buffer []byte) ([]Row, []byte, bool) {
	s := w.scan(lower, upper, latest)
	defer s.it.Close()
	for ok := s.first(); ok; ok = s.next() {
		row, err := w.store.rowOrHead(s, withValues || w.wantPrevKV)
		store.Must("read a key to be deleted", err)
		at := len(buffer)
		buffer = append(buffer, row.Encoded...) // if it moves, the earlier rows keep the old one
		row.Encoded = buffer[at:len(buffer):len(buffer)]
		rows = append(rows, row)
		if len(rows) >= deleteBatchRows || len(buffer) >= deleteBatchBytes {
			return rows, buffer, true
		}
	}
	store.Must("read keys to be deleted", s.err())
	return rows, buffer, false
}

// SpillIfFull calls spill if the batch has grown beyond Options.SpillBytes in the middle of a command. spill writes a
// cursor that names the command, and commits the batch. After a crash the machine calls Undo for the committed part and
// runs the command again.
func (w *Writer) SpillIfFull(spill func()) {
	if w.batch.Size() <= w.store.options.SpillBytes {
		return
	}
	spill()
	invariant.Check(w.batch.Size() <= w.store.options.SpillBytes, "a full batch was not spilled")
	w.closeIterator()
}
