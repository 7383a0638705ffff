package lease

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// These functions read leases and their keys from a view of the store, so that all results are of one moment. Their
// errors are ErrRecord and failures of the store.

// Exists reports whether a view has a lease.
func Exists(view store.Reader, id ident.LeaseID) (bool, error) {
	_, found, err := store.Get(view, appendLeaseKey(nil, id), "read a lease")
	return found, err
}

// EachKey calls visit for each key that is attached to a lease, in order, until visit returns false. The key is valid
// during the call. db is the store of the view.
func EachKey(db *store.DB, view store.Reader, id ident.LeaseID, visit func(key []byte) bool) error {
	lower, upper := appendAttachment(nil, id, nil), attachmentsEnd(id)
	it, err := view.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return store.WrapRead("open an iterator over the keys of a lease", err)
	}
	defer it.Close()
	defer db.NoteScan(it, func() (_, _ []byte) { return lower, upper })
	for ok := it.First(); ok; ok = it.Next() {
		_, key, sound := splitAttachment(it.Key())
		if !sound {
			return fmt.Errorf("%w: an attachment has the key %q", ErrRecord, it.Key())
		}
		if !visit(key) {
			break
		}
	}
	return store.WrapRead("read the keys of a lease", it.Error())
}

// Attachments calls visit for every attached key and its lease, ordered by lease and key. The key is valid during the
// call. An error of visit ends the loop and is returned.
func Attachments(view store.Reader, visit func(id ident.LeaseID, key []byte) error) error {
	o := &pebble.IterOptions{LowerBound: []byte{store.FamilyLease, partKey, 0}, UpperBound: []byte{store.FamilyLease, partKey + 1, 0}}
	return store.Walk(view, o, "read the keys of all leases", func(k, _ []byte) error {
		id, key, sound := splitAttachment(k)
		if !sound {
			return fmt.Errorf("%w: an attachment has the key %q", ErrRecord, k)
		}
		return visit(id, key)
	})
}

// Attached reports whether key is attached to a lease.
func Attached(view store.Reader, id ident.LeaseID, key []byte) (bool, error) {
	_, found, err := store.Get(view, appendAttachment(nil, id, key), "read the attachment of a key")
	return found, err
}
