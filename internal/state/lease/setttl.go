package lease

import (
	"maps"
	"slices"

	"holdfast/internal/lib/ident"
	"holdfast/internal/lib/invariant"
)

// SetTTL gives a lease that exists another TTL, which begins at the time now. Its keys and owner stay.
func (w *Writer) SetTTL(id ident.LeaseID, ttl int64, now uint64) Lease {
	old, exists := w.Get(id)
	invariant.Check(exists && ttl > 0 && ttl <= MaxTTL, "lease %v gets a TTL of %d s, exists %v", id, ttl, exists)
	l := Lease{ID: id, TTL: ttl, Deadline: now + uint64(ttl)*NanosPerSecond, Owner: old.Owner}
	w.recordChange(change{lease: l, fresh: true}) // fresh: Publish inserts it anew, as its deadline may fall
	w.write(l)
	return l
}

// IDs returns the ids of all leases in order, own changes included.
func (w *Writer) IDs() []ident.LeaseID {
	all := make(map[ident.LeaseID]bool, w.leases)
	for id := range w.table.mu.index {
		all[id] = true
	}
	for id, c := range w.changed {
		if c.removed {
			delete(all, id)
		} else {
			all[id] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}
