package archiver

import (
	"bytes"
	"errors"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/feature/recovery/archive"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/lease"
	"holdfast/internal/storage/store"
)

// recordTracker remembers the leases, users and roles of the last snapshot, to find what has changed in the
// next one. They have no history in the store.
type recordTracker struct {
	last  map[string]recordState // nil if the archive's are not known
	round uint64
}

type recordState struct {
	sum   uint64
	round uint64 // of the last snapshot that had the record
}

// diff returns a row, at the log index at, for each record that was changed or deleted since the last call. The first
// call returns all records, and for each family a marker row, whose key is the family's byte. It voids what older files
// hold of that family.
func (r *recordTracker) diff(v store.Reader, at ident.Index) ([]archive.Row, error) {
	var rows []archive.Row
	if r.last == nil {
		r.last = map[string]recordState{}
		for _, family := range store.FamiliesOf(store.ClassRecords) {
			rows = append(rows, archive.Row{Key: []byte{family}, At: uint64(at), Deleted: true})
		}
	}
	r.round++
	seen := 0
	err := eachRecord(v, func(key, value []byte) error {
		seen++
		sum := xxhash.Sum64(value)
		if before, there := r.last[string(key)]; !there || before.sum != sum {
			rows = append(rows, archive.Row{Key: bytes.Clone(key), At: uint64(at), Record: bytes.Clone(value)})
		}
		r.last[string(key)] = recordState{sum, r.round}
		return nil
	})
	if err != nil || seen == len(r.last) { // then none was deleted
		return rows, err
	}
	for key, k := range r.last {
		if k.round != r.round {
			rows = append(rows, archive.Row{Key: []byte(key), At: uint64(at), Deleted: true})
			delete(r.last, key)
		}
	}
	return rows, nil
}

// eachRecord visits the records of store.ClassRecords in a snapshot, in the order of their keys.
func eachRecord(v store.Reader, visit func(key, value []byte) error) (err error) {
	for _, family := range store.FamiliesOf(store.ClassRecords) {
		switch family {
		case store.FamilyAuth:
			err = eachAuthRecord(v, visit)
		case store.FamilyLease:
			err = eachLease(v, visit)
		default:
			err = store.Walk(v, store.FamilyOptions(family), "read records for the archive", visit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachAuthRecord visits the users and roles. Tokens are left out, because they are valid in one cluster only.
func eachAuthRecord(v store.Reader, visit func(key, value []byte) error) error {
	first, end := store.FamilyBounds(store.FamilyAuth)
	tokens, afterTokens := auth.TokenBounds()
	for _, bounds := range []*pebble.IterOptions{{LowerBound: first, UpperBound: tokens}, {LowerBound: afterTokens, UpperBound: end}} {
		if err := store.Walk(v, bounds, "read the users for the archive", visit); err != nil {
			return err
		}
	}
	return nil
}

// eachLease visits the leases without their deadlines, because a restore gives them new ones.
func eachLease(v store.Reader, visit func(key, value []byte) error) error {
	return lease.EachRecord(v, func(l lease.Lease) (err error) {
		l.Deadline = 0
		lease.Write(func(key, value []byte) { err = errors.Join(err, visit(key, value)) }, l)
		return err
	})
}
