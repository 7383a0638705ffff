package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/cockroachdb/pebble/v2"
)

// A purge erases deleted values from the store's files. The store records the last backup that was made before it.
// Numbers are big endian:
//
//	01 | id of the backup's mark u64 | crc32c u32
const (
	purgedVersion = 1
	purgedLen     = 1 + 8 + 4
)

var purgedKey = LocalKey("purged")

// SetPurgedAfter records durably that the store was purged after the backup with this mark. The
// errors are those of FlushSeqNum.
func (db *DB) SetPurgedAfter(mark uint64) (err error) {
	defer Recover(&err)
	b := binary.BigEndian.AppendUint64([]byte{purgedVersion}, mark)
	if err := db.Set(purgedKey, binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), pebble.NoSync); err != nil {
		return WrapRead("record a purge", err)
	}
	_, err = db.FlushSeqNum()
	return err
}

// PurgedAfter returns the mark that SetPurgedAfter has recorded. ok is false if there is none.
func PurgedAfter(r pebble.Reader) (mark uint64, ok bool, err error) {
	b, closer, err := r.Get(purgedKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, WrapRead("read the record of the last purge", err)
	}
	defer closer.Close()
	if len(b) > 0 && b[0] > purgedVersion {
		return 0, false, ErrNewer
	}
	if len(b) != purgedLen || crc32.Checksum(b[:purgedLen-4], castagnoli) != binary.BigEndian.Uint32(b[purgedLen-4:]) {
		return 0, false, corrupted("the record of the last purge is damaged")
	}
	return binary.BigEndian.Uint64(b[1:]), true, nil
}
