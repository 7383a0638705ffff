package lease

import (
	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// These functions read and write the records without a Table, for conversions from and to other formats.

// RecordOptions returns the options of an iterator over the records of leases, without the attached keys.
func RecordOptions() *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: []byte{store.FamilyLease, partLease, 0}, UpperBound: []byte{store.FamilyLease, partRenewal + 1, 0}}
}

// EachRecord calls visit for each lease in a view of a store, in the order of their ids as unsigned numbers. It ignores
// the records with which one command has renewed many leases, so a deadline may be too early. Callers that export
// leases set new deadlines anyway. The errors are ErrRecord, those of visit, and failures of the store.
func EachRecord(r store.Reader, visit func(Lease) error) error {
	o := RecordOptions()
	o.UpperBound = []byte{store.FamilyLease, partRenewal, 0}
	return store.Walk(r, o, "read the leases", func(key, value []byte) error {
		l, err := decodeLease(key, value)
		if err != nil {
			return err
		}
		return visit(l)
	})
}

// Write sets the record of a lease in a new store.
func Write(set func(key, value []byte), l Lease) { set(appendLeaseKey(nil, l.ID), Encode(l)) }

// WriteAttachment attaches a key to a lease in a new store. The key's latest version must name that lease (L1).
func WriteAttachment(set func(key, value []byte), id ident.LeaseID, key []byte) {
	set(appendAttachment(nil, id, key), nil)
}
