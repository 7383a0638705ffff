package store

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// A store that was received as a snapshot from another member has a mark, until the log beside it
// is known to continue the store. The record, numbers big endian:
//
//	01 | index u64 | term u64 | crc32c u32     the position of the snapshot
const adoptedVersion = 1

// localPrefix is the prefix of the names in FamilyMeta that belong to one member alone.
const localPrefix = "local/"

var adoptedKey = LocalKey("adopted")

// LocalKey returns the key of a record that belongs to this member alone and is not part of snapshots.
func LocalKey(name string) []byte { return AppendKey(nil, FamilyMeta, localPrefix+name) }

// IsLocal reports whether a record is left out of snapshots: the identity record, and those with a LocalKey.
func IsLocal(key []byte) bool {
	return bytes.Equal(key, identityKey) || len(key) > len(localPrefix) && key[0] == FamilyMeta && bytes.HasPrefix(key[1:], []byte(localPrefix))
}

func encodeAdopted(p ident.Position) []byte {
	return codec.Seal(codec.AppendUint64s([]byte{adoptedVersion}, uint64(p.Index), uint64(p.Term)))
}

func decodeAdopted(b []byte) (ident.Position, error) {
	r := codec.Open(b, adoptedVersion)
	p := ident.Position{Index: ident.Index(r.Uint64()), Term: ident.Term(r.Uint64())}
	return p, CheckRecord(&r, "the mark of an installed snapshot is damaged")
}

// Adopted reports whether the store was received as a Raft snapshot, and has applied nothing since. A crash may then
// have come before the Raft log was reset to that snapshot. The caller passes this on when it opens the log, and then
// calls ForgetAdoption.
func (db *DB) Adopted() (bool, error) {
	value, found, err := Get(db, adoptedKey, "read the mark of an installed snapshot")
	if !found {
		return false, err
	}
	mark, err := decodeAdopted(value)
	if err != nil {
		return false, err
	}
	a, err := db.Applied()
	return err == nil && a.Position == mark, err
}

// ForgetAdoption removes the mark of a store that was received as a Raft snapshot, once the log durably continues it.
// The removal is flushed. Otherwise the loss of the manifest's last record could bring the mark back, and the log would
// be reset again, losing its entries.
func (db *DB) ForgetAdoption() error {
	if _, found, err := Get(db, adoptedKey, "read the mark of an installed snapshot"); !found {
		return err
	}
	if err := db.Delete(adoptedKey, pebble.NoSync); err != nil {
		return WrapRead("remove the mark of an installed snapshot", err)
	}
	return db.Flush()
}
