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

// diff returns a row, at the log index at, for each lease, user or role that was changed or deleted since the last call. The
// first call returns all of them, and for each of the two kinds a marker row, whose key is the kind's prefix byte. It voids what
// older files hold of that kind.
func (r *recordTracker) diff(v pebble.Reader, at ident.Index) ([]archive.Row, error) {
	var rows []archive.Row
	if r.last == nil {
		r.last = map[string]recordState{}
		for _, family := range []byte{store.FamilyAuth, store.FamilyLease} {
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

// eachRecord visits the leases, users and roles in a snapshot. Leases have no deadline there, because a
// restore gives them a new one. Tokens are left out.
func eachRecord(v pebble.Reader, visit func(key, value []byte) error) error {
	first, end := store.FamilyBounds(store.FamilyAuth)
	tokens, afterTokens := auth.TokenBounds()
	for _, bounds := range []*pebble.IterOptions{{LowerBound: first, UpperBound: tokens}, {LowerBound: afterTokens, UpperBound: end}} {
		if err := store.Walk(v, bounds, "read the users for the archive", visit); err != nil {
			return err
		}
	}
	return lease.EachRecord(v, func(l lease.Lease) (err error) {
		l.Deadline = 0
		lease.Write(func(key, value []byte) { err = errors.Join(err, visit(key, value)) }, l)
		return err
	})
}
