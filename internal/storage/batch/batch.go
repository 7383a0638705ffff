// Package batch holds one pending change of the store: a Pebble batch, with an ordered overlay
// through which reads see the records of the batch.
//
// Invariants:
//
//	B1  A read sees what this batch has written so far, and below that the store.
//	B2  Commit and Spill write to the store all records since the last Commit or Spill,
//	    atomically. Records of the same key keep the order in which they were written
//	    (machine.I2).
//	B3  A batch has one owner. Nothing else writes the same keys of the store at the same time.
//	B4  A failure of the disk is a panic with store.Failure, so that no code path continues
//	    without noticing.
//	B5  A store.Snapshot has no spilled record until the batch is committed.
//
// A record is written once, into the bytes that Pebble takes over. The overlay holds only its position there. Most
// records of a batch are never read back, so the overlay sorts a family only when the family is read, and keeps it
// sorted from then on. Pebble's own indexed batch sorts each record when it is written. It takes 0.65 µs for an entry
// of five puts, where this package takes 0.21, and 42 µs for an entry of twenty transactions, where this package takes
// 30. The benchmarks are in this package.
//
// Use: call New once, then for each entry Set, Delete, Get and Iter in any order, and Commit. Call Close at the end.
package batch

import (
	"errors"
	"io"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/lib/invariant"
	"holdfast/internal/storage/store"
)

// retainedBytes is how much of its buffers a batch keeps from one commit to the next.
const retainedBytes = 8 << 20

// groupedBytes is the maximum size of a batch that Commit arranges by family.
const groupedBytes = 1 << 20

// Batch is one pending change of the store. It is not safe for concurrent use.
type Batch struct {
	db      *store.DB
	pending *pebble.Batch
	grouped *pebble.Batch // scratch space of byFamily
	overlay overlay
	changes uint64  // number of changes, so that an iterator notices when it must seek again
	epoch   uint64  // number of commits and resets, which invalidate all iterators
	open    []*Iter // iterators that are not closed
	idle    []*pebble.Iterator
	readers []io.Closer // hold the values that Get has returned from the store
	spare   []*Iter
	show    func() // lets snapshots see what was spilled; nil if nothing was
}

// New returns an empty batch over db.
func New(db *store.DB) *Batch {
	return &Batch{
		db:      db,
		pending: db.NewBatch(pebble.WithInitialSizeBytes(64<<10), pebble.WithMaxRetainedSizeBytes(retainedBytes)),
		grouped: db.NewBatch(pebble.WithInitialSizeBytes(64<<10), pebble.WithMaxRetainedSizeBytes(groupedBytes)),
	}
}

// Set writes a record. Key and value are copied. It also indexes where they are in the Pebble batch, so that reads see
// them: that batch now ends with the key, the value's length as a varint, and the value.
func (b *Batch) Set(key, value []byte) {
	b.change()
	checkKey(key)
	op := b.pending.SetDeferred(len(key), len(value))
	copy(op.Key, key)
	copy(op.Value, value)
	store.Must("add a record to the batch", op.Finish())
	end := b.pending.Len()
	b.overlay.add(key[0], record{
		keyAt:    uint32(end - len(value) - protowire.SizeVarint(uint64(len(value))) - len(key)),
		keyLen:   uint32(len(key)),
		valueAt:  uint32(end - len(value)),
		valueLen: uint32(len(value)),
	})
}

// Delete removes the record with this key, whether or not it exists.
func (b *Batch) Delete(key []byte) {
	b.change()
	checkKey(key)
	op := b.pending.DeleteDeferred(len(key))
	copy(op.Key, key)
	store.Must("add a deletion to the batch", op.Finish())
	end := b.pending.Len()
	b.overlay.add(key[0], record{keyAt: uint32(end - len(key)), keyLen: uint32(len(key)), valueLen: tombstone})
}

// Get returns the value of key and whether there is one. The value is read-only, and valid until the next call that
// changes b, or until Release. Until then, each value from the store keeps a block in memory.
func (b *Batch) Get(key []byte) (value []byte, ok bool) {
	data := b.data()
	if r, found := b.overlay.get(data, key); found {
		return r.value(data), r.valueLen != tombstone
	}
	value, closer, err := b.db.Get(key)
	if err != nil {
		if errors.Is(err, pebble.ErrNotFound) {
			return nil, false
		}
		store.Fail("read a record of the store", err)
	}
	b.readers = append(b.readers, closer)
	return value, true
}

// Release frees the memory of all values returned by Get.
func (b *Batch) Release() {
	for i, c := range b.readers {
		c.Close()
		b.readers[i] = nil
	}
	b.readers = b.readers[:0]
}

// Size returns the size of the uncommitted records in bytes.
func (b *Batch) Size() int { return b.pending.Len() }

// Commit writes the records to the store without a sync, because the Raft log makes them durable.
// The batch is empty afterwards and may be reused. All iterators must have been closed. After an
// error the store has failed, and the batch may only be closed.
func (b *Batch) Commit() error {
	defer b.overlay.shrink()
	if err := b.write(b.pending.Len() <= groupedBytes); err != nil {
		return err
	}
	b.showSpills()
	return nil
}

// showSpills lets snapshots of the store see what the batch has spilled (B5).
func (b *Batch) showSpills() {
	if b.show != nil {
		b.show()
		b.show = nil
	}
}

// write commits the records. If group is set, it passes the records to Pebble by family, which needs a copy of them.
func (b *Batch) write(group bool) error {
	invariant.Check(len(b.open) == 0, "%d iterators of the batch are still open at its commit", len(b.open))
	b.endReads()
	if b.pending.Empty() {
		return nil
	}
	records := b.pending
	if group {
		records = b.byFamily()
	}
	if err := store.Commit(records); err != nil {
		return store.WrapRead("commit a batch to the store", err)
	}
	b.clear()
	return nil
}

// byFamily returns the pending records grouped by the first byte of their keys (the family). Pebble searches for a
// record's place in the memtable from that of the record before, so neighbouring keys are cheaper to insert together.
// It sorts a batch that is too large for a memtable, which is several times faster if the records are almost in order.
func (b *Batch) byFamily() *pebble.Batch {
	data := b.data()
	arrange := func(records []record) {
		for _, r := range records {
			if r.valueLen == tombstone {
				op := b.grouped.DeleteDeferred(int(r.keyLen))
				copy(op.Key, r.key(data))
				store.Must("arrange a deletion", op.Finish())
				continue
			}
			op := b.grouped.SetDeferred(int(r.keyLen), int(r.valueLen))
			copy(op.Key, r.key(data))
			copy(op.Value, r.value(data))
			store.Must("arrange a record", op.Finish())
		}
	}
	for _, f := range b.overlay.families {
		for _, run := range f.runs {
			arrange(run)
		}
		arrange(f.unsorted)
	}
	return b.grouped
}

// Spill commits the records so far and continues with an empty overlay. It is for a command with
// very many effects, whose caller has written a record that says how far the command has got. It
// panics with store.Failure where Commit returns an error. The next part of the command is about as
// large, so the batch keeps its buffers of any size until Commit or Reset.
func (b *Batch) Spill() {
	if b.show == nil {
		b.show = b.db.HideWrites()
	}
	buffer := b.pending.Repr()
	setBuffer(b.grouped, make([]byte, len(buffer))) // Pebble keeps a large one
	store.Must("spill a batch into the store", b.write(true))
	setBuffer(b.pending, buffer)
}

// setBuffer makes an empty batch write its records into buffer.
func setBuffer(p *pebble.Batch, buffer []byte) {
	header := buffer[:batchrepr.HeaderLen]
	clear(header)
	store.Must("give a batch its buffer", p.SetRepr(header))
}

// Reset discards the uncommitted records. All iterators must have been closed.
func (b *Batch) Reset() {
	invariant.Check(len(b.open) == 0, "%d iterators of the batch are still open at its reset", len(b.open))
	b.endReads()
	b.clear()
	b.overlay.shrink()
}

// Close releases everything that the batch holds, including uncommitted records and iterators that
// were left open after a Failure. The batch must not be used afterwards.
func (b *Batch) Close() error {
	for len(b.open) > 0 {
		b.open[0].Close()
	}
	b.endReads()
	b.showSpills()
	return store.WrapRead("close a batch", errors.Join(b.pending.Close(), b.grouped.Close()))
}

// change is called before each change of the batch. It invalidates the values returned by Get.
func (b *Batch) change() {
	b.changes++
	if len(b.readers) > 0 {
		b.Release()
	}
}

// clear empties the batch and keeps its buffers.
func (b *Batch) clear() {
	b.change()
	b.epoch++
	b.pending.Reset()
	b.grouped.Reset()
	b.overlay.clear()
}

// endReads releases everything that reads of the store hold.
func (b *Batch) endReads() {
	b.Release()
	for i, it := range b.idle {
		it.Close()
		b.idle[i] = nil
	}
	b.idle = b.idle[:0]
}

// data returns the bytes that contain the records. They may move when the batch changes.
func (b *Batch) data() []byte {
	if b.pending.Empty() {
		return nil
	}
	return b.pending.Repr()
}

// checkKey panics unless key has a form that the store accepts.
func checkKey(key []byte) {
	if err := store.ValidateKey(key); err != nil || store.Split(key) == 0 {
		invariant.Check(false, "the key %x has no shape of the store: %v", key, err)
	}
}
