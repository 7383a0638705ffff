package batch

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/invariant"
	"holdfast/internal/storage/store"
)

// Iter iterates over the records of the batch and the store together, in the order of the store's keys.
//
// It sees the batch as it is at each step. A record that is written ahead of its position is found,
// one behind it is not, and the current record may be deleted. It sees the store as it was when the
// iterator was made. It must be closed before the batch is committed, spilled, reset or closed.
type Iter struct {
	b              *Batch
	store          *pebble.Iterator
	lower, upper   []byte // empty for no bound
	slot           int    // index in Batch.open
	changes, epoch uint64 // those of the batch when overlayCursor was last moved by a seek

	overlayCursor cursor // position in the overlay
	reverse       bool   // the last seek went backwards

	valid bool
	// fromStore and fromOverlay say where the current key exists. If both are true, the record of the overlay counts.
	fromStore, fromOverlay bool
	savedKey               []byte // copy of the current key, while the cursors move
}

// cursor is a position in the overlay, the sorted index of the batch's uncommitted records.
type cursor struct {
	data []byte
	f    *family // nil if the cursor has no position
	at   position
	key  []byte
	rec  record
}

// Iter returns an iterator over the keys in [lower, upper). A nil bound stands for no bound. The
// bounds are copied. The iterator has no position yet.
func (b *Batch) Iter(lower, upper []byte) *Iter {
	var it *Iter
	if n := len(b.spare); n > 0 {
		it, b.spare = b.spare[n-1], b.spare[:n-1]
	} else {
		it = &Iter{}
	}
	*it = Iter{b: b, changes: b.changes, epoch: b.epoch, lower: append(it.lower[:0], lower...), upper: append(it.upper[:0], upper...), savedKey: it.savedKey[:0]}
	if n := len(b.idle); n > 0 {
		it.store, b.idle = b.idle[n-1], b.idle[:n-1]
		it.store.SetBounds(lower, upper)
	} else {
		var err error
		if it.store, err = b.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}); err != nil {
			store.Fail("open an iterator of the store", err)
		}
	}
	it.slot = len(b.open)
	b.open = append(b.open, it)
	return it
}

// Close ends the iterator, which must not be used afterwards. The batch keeps it for reuse, and up to four Pebble
// iterators too.
func (it *Iter) Close() {
	b := it.b
	invariant.Check(b != nil, "an iterator of a batch was closed twice")
	it.check()
	b.db.NoteScan(it.store, func() (_, _ []byte) { return it.lower, it.upper })
	if len(b.idle) < 4 && it.store.Error() == nil {
		b.idle = append(b.idle, it.store)
	} else {
		it.store.Close() // its error was raised by the step that met it
	}
	last := len(b.open) - 1
	b.open[it.slot] = b.open[last]
	b.open[it.slot].slot = it.slot
	b.open[last] = nil
	b.open = b.open[:last]
	it.b, it.store, it.overlayCursor, it.valid = nil, nil, cursor{}, false
	b.spare = append(b.spare, it)
}

// Key returns the key of the current record. It is read-only and valid until the next step.
func (it *Iter) Key() []byte {
	if it.fromOverlay {
		return it.overlayCursor.key
	}
	return it.store.Key()
}

// Value returns the value of the current record. It is read-only and valid until the next step.
func (it *Iter) Value() []byte {
	if it.fromOverlay {
		return it.overlayCursor.rec.value(it.overlayCursor.data)
	}
	value, err := it.store.ValueAndErr()
	store.Must("read a value of the store", err)
	return value
}

// ValueLen returns the length of the current value without reading it.
func (it *Iter) ValueLen() int {
	if it.fromOverlay {
		return len(it.Value())
	}
	value := it.store.LazyValue()
	return value.Len()
}

// Steps is store.Steps. The records of the batch do not count.
func (it *Iter) Steps() int { return store.Steps(it.store) }

// First moves to the first record and reports whether there is one.
func (it *Iter) First() bool {
	it.begin(false)
	it.store.First()
	it.overlayCursor.seekGE(&it.b.overlay, it.lower, it.lower, it.upper)
	return it.findLiveForward()
}

// SeekGE moves to the first record at or after key and reports whether there is one.
func (it *Iter) SeekGE(key []byte) bool {
	it.begin(false)
	it.store.SeekGE(key)
	it.overlayCursor.seekGE(&it.b.overlay, key, it.lower, it.upper)
	return it.findLiveForward()
}

// Last moves to the last record and reports whether there is one.
func (it *Iter) Last() bool {
	it.begin(true)
	it.store.Last()
	it.overlayCursor.seekLT(&it.b.overlay, nil, it.lower, it.upper)
	return it.findLiveBackward()
}

// SeekLT moves to the last record before key and reports whether there is one.
func (it *Iter) SeekLT(key []byte) bool {
	it.begin(true)
	it.store.SeekLT(key)
	it.overlayCursor.seekLT(&it.b.overlay, key, it.lower, it.upper)
	return it.findLiveBackward()
}

// Next moves to the next record and reports whether there is one. The iterator must be valid.
func (it *Iter) Next() bool {
	it.prepareStep()
	if it.fromStore {
		it.store.Next()
	}
	if it.fromOverlay {
		it.overlayCursor.next(&it.b.overlay, it.upper)
	}
	return it.findLiveForward()
}

// NextPrefix moves to the next record with another prefix (the key without its version suffix) and reports whether
// there is one. The iterator must be valid.
func (it *Iter) NextPrefix() bool {
	it.prepareStep()
	key := it.Key()
	prefix := key[:store.Split(key)]
	for it.overlayCursor.f != nil && bytes.Equal(prefix, it.overlayCursor.key[:store.Split(it.overlayCursor.key)]) {
		it.overlayCursor.next(&it.b.overlay, it.upper)
	}
	if it.store.Valid() {
		switch k := it.store.Key(); {
		case !it.fromStore && !bytes.Equal(prefix, k[:store.Split(k)]): // the store is past this prefix already
		case store.Split(it.upper) == len(it.upper):
			store.NextPrefix(it.store)
		default: // Pebble refuses NextPrefix under an upper bound that has a suffix.
			it.savedKey = append(append(it.savedKey[:0], prefix...), 0)
			it.store.SeekGE(it.savedKey)
		}
	}
	return it.findLiveForward()
}

// check panics if the batch has been committed or reset since the iterator was made.
func (it *Iter) check() {
	if it.b == nil || it.epoch != it.b.epoch {
		invariant.Check(false, "an iterator of a batch was used after its end")
	}
}

// begin prepares a seek. back says that the iterator will move backwards.
func (it *Iter) begin(back bool) {
	it.check()
	it.changes, it.overlayCursor.data, it.reverse = it.b.changes, it.b.data(), back
}

// prepareStep prepares a step forward. Afterwards each of the two cursors is at the current key or, if it does not
// have that key, at the next one. That is necessary if the batch has changed or the last seek went backwards.
func (it *Iter) prepareStep() {
	it.check()
	invariant.Check(it.valid, "a step of an iterator of a batch that stands on no record")
	if !it.reverse && it.changes == it.b.changes {
		return
	}
	it.savedKey = append(it.savedKey[:0], it.Key()...)
	if it.reverse {
		it.fromStore = it.store.SeekGE(it.savedKey) && store.Compare(it.store.Key(), it.savedKey) == 0
	}
	it.begin(false)
	it.overlayCursor.seekGE(&it.b.overlay, it.savedKey, it.lower, it.upper)
	it.fromOverlay = it.overlayCursor.f != nil && store.Compare(it.overlayCursor.key, it.savedKey) == 0
}

// findLiveForward moves forward from both cursors to the first record that is not deleted.
func (it *Iter) findLiveForward() bool {
	return it.findLive(1, it.store.Next, it.overlayCursor.next, it.upper)
}

// findLiveBackward moves backwards from both cursors to the first record that is not deleted.
func (it *Iter) findLiveBackward() bool {
	return it.findLive(-1, it.store.Prev, it.overlayCursor.prev, it.lower)
}

// findLive merges the store with the batch's own records (the overlay): it moves on to the next key that the batch has
// not deleted, and reports whether there is one. If both have the key, the batch's value counts. sign is 1 forwards and
// -1 backwards; the step functions and bound are those of that direction.
func (it *Iter) findLive(sign int, stepStore func() bool, stepOverlay func(*overlay, []byte), bound []byte) bool {
	for {
		inStore, inOverlay := it.store.Valid(), it.overlayCursor.f != nil
		if !inStore {
			if err := it.store.Error(); err != nil {
				it.valid = false
				store.Fail("read the store", err)
			}
		}
		// order is negative if the store's key comes first in this direction, and positive if the overlay's key does.
		order := 0
		switch {
		case !inStore && !inOverlay:
			it.valid, it.fromStore, it.fromOverlay = false, false, false
			return false
		case !inOverlay:
			order = -1
		case !inStore:
			order = 1
		default:
			order = sign * store.Compare(it.store.Key(), it.overlayCursor.key)
		}
		if order >= 0 && it.overlayCursor.rec.valueLen == tombstone {
			if order == 0 {
				stepStore()
			}
			stepOverlay(&it.b.overlay, bound)
			continue
		}
		it.valid, it.fromStore, it.fromOverlay = true, order <= 0, order >= 0
		return true
	}
}
