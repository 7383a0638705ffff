package lease

import (
	"bytes"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
	"holdfast/internal/storage/batch"
	"holdfast/internal/storage/store"
)

// Writer makes the changes of the commands in one batch. Only the applier, the goroutine that applies committed
// entries, uses it. If the store fails, its methods panic with a store.Failure.
type Writer struct {
	table   *Table
	batch   *batch.Batch
	changed map[ident.LeaseID]change
	counts  Counts

	leases   int // number of leases
	renewals renewals

	addedKeys, addedBytes int64 // see AddedKeys

	// Reused memory.
	key, record, oldest []byte
	renewed             []Lease
	ids                 []ident.LeaseID
}

// change is the change of a lease in the batch.
type change struct {
	lease   Lease
	removed bool
	fresh   bool // granted in this batch; an earlier lease with the same id has ended
}

// Counts are the numbers of operations in a batch.
type Counts struct {
	Granted, Renewed, Revoked, Expired uint64
}

// Begin returns the Writer that adds changes of leases to b. It reuses the last one, and its map unless that has grown
// large. Publish or Discard must be called before the next Begin.
func (t *Table) Begin(b *batch.Batch) *Writer {
	invariant.Check(!t.open, "a writer of leases is opened before the last one was published")
	t.open = true
	w := &t.writer
	w.table, w.batch, w.counts = t, b, Counts{}
	w.leases, w.renewals = len(t.mu.index), t.renewals
	w.addedKeys, w.addedBytes = 0, 0
	const retained = 1 << 12
	if len(w.changed) > retained {
		w.changed = nil
	}
	clear(w.changed)
	return w
}

// Publish makes the changes of w visible to readers. Its batch must be committed (L3). A lease that was granted or
// given a new TTL in it (fresh) is removed first, because an earlier one with its id may have a later deadline.
func (t *Table) Publish(w *Writer) {
	invariant.Check(t.open && w == &t.writer, "a writer of leases is published that is not the open one")
	t.open, t.renewals = false, w.renewals
	if len(w.changed) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, c := range w.changed {
		if c.removed || c.fresh {
			t.remove(id)
		}
		if !c.removed {
			t.put(c.lease)
		}
	}
}

// Discard ends a Writer whose batch is not committed.
func (w *Writer) Discard() { w.table.open = false }

// Counts returns the numbers of operations since Begin.
func (w *Writer) Counts() Counts { return w.counts }

// Get returns a lease and whether it exists, with the Writer's own changes.
func (w *Writer) Get(id ident.LeaseID) (Lease, bool) {
	if len(w.changed) > 0 {
		if c, ok := w.changed[id]; ok {
			return c.lease, !c.removed
		}
	}
	return w.table.get(id)
}

// Grant creates a lease at the time now. The lease must not exist, and ttl must be between 1 and MaxTTL.
func (w *Writer) Grant(id ident.LeaseID, ttl int64, now uint64) Lease {
	return w.GrantTo("", id, ttl, now)
}

// GrantTo is Grant for a lease that may have an owner.
func (w *Writer) GrantTo(owner string, id ident.LeaseID, ttl int64, now uint64) Lease {
	_, exists := w.Get(id)
	invariant.Check(!exists && id != 0 && ttl > 0 && ttl <= MaxTTL, "lease %v is granted for %d s, exists %v", id, ttl, exists)
	w.counts.Granted++
	w.leases++
	l := Lease{ID: id, TTL: ttl, Deadline: now + uint64(ttl)*NanosPerSecond, Owner: owner}
	w.recordChange(change{lease: l, fresh: true})
	w.write(l)
	return l
}

// write sets the record of a lease.
func (w *Writer) write(l Lease) {
	w.key = appendLeaseKey(w.key[:0], l.ID)
	w.record = appendRecord(w.record[:0], l)
	w.batch.Set(w.key, w.record)
}

// Remove ends a lease, which must have no attached keys. It counts as revoked, and also as expired if expired is set.
func (w *Writer) Remove(id ident.LeaseID, expired bool) {
	w.counts.Revoked++
	if _, exists := w.Get(id); exists {
		w.leases--
	}
	if expired {
		w.counts.Expired++
	}
	w.recordChange(change{lease: Lease{ID: id}, removed: true})
	w.key = appendLeaseKey(w.key[:0], id)
	w.batch.Delete(w.key)
}

// recordChange remembers the new state of a lease, for Get and Publish.
func (w *Writer) recordChange(c change) {
	if w.changed == nil {
		w.changed = make(map[ident.LeaseID]change)
	}
	w.changed[c.lease.ID] = c
}

// Attach attaches key to a lease. Call it in the batch that writes the version which names the lease (L1).
func (w *Writer) Attach(id ident.LeaseID, key []byte) {
	w.key = appendAttachment(w.key[:0], id, key)
	w.batch.Set(w.key, nil)
	w.addedKeys++
	w.addedBytes += store.KeyWeight(len(key))
}

// Detach detaches key from a lease. Call it in the batch that deletes the key or changes its lease (L1).
func (w *Writer) Detach(id ident.LeaseID, key []byte) {
	w.key = appendAttachment(w.key[:0], id, key)
	w.batch.Delete(w.key)
	w.addedKeys--
	w.addedBytes -= store.KeyWeight(len(key))
}

// AddedKeys returns by how much w has changed the number of attached keys, and the sum of their store.KeyWeight.
func (w *Writer) AddedKeys() (keys, bytes int64) { return w.addedKeys, w.addedBytes }

// Keys returns up to most keys of a lease after the key after, in order, with the Writer's own
// changes. The slices are new.
func (w *Writer) Keys(id ident.LeaseID, after []byte, most int) (keys [][]byte) {
	from := appendAttachment(nil, id, after)
	if after != nil {
		from = append(from, 0)
	}
	it := w.batch.Iter(from, attachmentsEnd(id))
	defer it.Close()
	for ok := it.First(); ok && len(keys) < most; ok = it.Next() {
		_, key, sound := splitAttachment(it.Key())
		if !sound {
			store.Fail("read the keys of a lease", ErrRecord)
		}
		keys = append(keys, bytes.Clone(key))
	}
	return keys
}

// UndoAttachment undoes the attachment for a command that was interrupted by a crash. The command had moved key from
// the lease from to the lease to; 0 means none. It calls set and remove for the records to be changed.
func UndoAttachment(key []byte, from, to ident.LeaseID, set func(key, value []byte) error, remove func(key []byte) error) error {
	if to != 0 {
		if err := remove(appendAttachment(nil, to, key)); err != nil {
			return err
		}
	}
	if from != 0 {
		return set(appendAttachment(nil, from, key), nil)
	}
	return nil
}
