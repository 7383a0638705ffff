package store

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/codec"
)

// A purge erases deleted values from the store's files. The store records the last backup that was made before it.
// Numbers are big endian:
//
//	01 | id of the backup's mark u64 | crc32c u32
const purgedVersion = 1

var purgedKey = LocalKey("purged")

// SetPurgedAfter records durably that the store was purged after the backup with this mark. The
// errors are those of FlushSeqNum.
func (db *DB) SetPurgedAfter(mark uint64) (err error) {
	defer Recover(&err)
	b := binary.BigEndian.AppendUint64([]byte{purgedVersion}, mark)
	if err := db.Set(purgedKey, codec.Seal(b), pebble.NoSync); err != nil {
		return WrapRead("record a purge", err)
	}
	_, err = db.FlushSeqNum()
	return err
}

// PurgedAfter returns the mark that SetPurgedAfter has recorded. ok is false if there is none.
func PurgedAfter(r Reader) (mark uint64, ok bool, err error) {
	b, found, err := Get(r, purgedKey, "read the record of the last purge")
	if !found {
		return 0, false, err
	}
	record := codec.Open(b, purgedVersion)
	mark = record.Uint64()
	err = CheckRecord(&record, "the record of the last purge is damaged")
	return mark, err == nil, err
}
