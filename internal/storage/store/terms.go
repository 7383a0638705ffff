package store

import (
	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// TermBounds are the first and the last applied entry of recent terms, oldest first. They outlive the truncation of the
// log, so the receiver of a snapshot can tell whether the snapshot continues its own history. The list may have gaps,
// because older releases do not add to it. Numbers are big endian:
//
//	01 | for each: index u64, term u64 | crc32c u32
type TermBounds []ident.Position

const (
	termBoundsVersion = 1
	termBoundLen      = 2 * 8
	maxTermBounds     = 512 // 8 KiB, which fit into the offer of a snapshot
)

var termBoundsKey = LocalKey("terms")

// Encode returns the record of the newest maxTermBounds positions.
func (t TermBounds) Encode() []byte {
	b := []byte{termBoundsVersion}
	for _, p := range t[max(0, len(t)-maxTermBounds):] {
		b = codec.AppendUint64s(b, uint64(p.Index), uint64(p.Term))
	}
	return codec.Seal(b)
}

// DecodeTermBounds reads what Encode writes. A record that is missing, damaged or of another version proves nothing
// about any history, so it gives an empty list.
func DecodeTermBounds(b []byte) (t TermBounds) {
	r := codec.Open(b, termBoundsVersion)
	for r.Left() >= termBoundLen {
		t = append(t, ident.Position{Index: ident.Index(r.Uint64()), Term: ident.Term(r.Uint64())})
	}
	if !r.Done() {
		return nil
	}
	return t
}

// TermBounds returns what AddTermBounds has recorded.
func (db *DB) TermBounds() (TermBounds, error) {
	b, _, err := Get(db, termBoundsKey, "read the record of the terms")
	return DecodeTermBounds(b), err
}

// AddTermBounds records further positions, which the store must have applied already. Pebble flushes in the order of
// writing, so the record never names an entry that a crash takes from the store. Calls must not overlap.
func (db *DB) AddTermBounds(later TermBounds) (err error) {
	defer Recover(&err)
	known, err := db.TermBounds()
	if err != nil || len(later) == 0 {
		return err
	}
	return WrapRead("record the terms", db.Set(termBoundsKey, append(known, later...).Encode(), pebble.NoSync))
}
