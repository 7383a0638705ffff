package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/cockroachdb/pebble/v2"
)

// Scrubbed is the progress of the background check of all tables. It is a local record, all numbers big endian:
//
//	01 | finished u64 | running u8 | next u64 | crc32c u32
//
// It is written without a sync. If a crash loses it, some tables are checked once more.
type Scrubbed struct {
	// Finished is the end of the last pass, in seconds since 1970 by the wall clock, which may be wrong; 0 for never.
	Finished int64
	Running  bool   // a pass is under way
	Next     uint64 // in this pass, all tables with lower numbers have been checked
}

const (
	scrubbedVersion = 1
	scrubbedLen     = 1 + 8 + 1 + 8 + 4
)

var scrubbedKey = LocalKey("scrubbed")

func encodeScrubbed(s Scrubbed) []byte {
	b := append(make([]byte, 0, scrubbedLen), scrubbedVersion)
	b = binary.BigEndian.AppendUint64(b, uint64(s.Finished))
	running := byte(0)
	if s.Running {
		running = 1
	}
	b = append(b, running)
	b = binary.BigEndian.AppendUint64(b, s.Next)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func decodeScrubbed(b []byte) (Scrubbed, error) {
	if len(b) > 0 && b[0] > scrubbedVersion {
		return Scrubbed{}, ErrNewer
	}
	if len(b) != scrubbedLen || b[0] != scrubbedVersion || b[9] > 1 ||
		crc32.Checksum(b[:scrubbedLen-4], castagnoli) != binary.BigEndian.Uint32(b[scrubbedLen-4:]) {
		return Scrubbed{}, corrupted("the record of the scrub's progress is damaged")
	}
	return Scrubbed{Finished: int64(binary.BigEndian.Uint64(b[1:])), Running: b[9] == 1, Next: binary.BigEndian.Uint64(b[10:])}, nil
}

// Scrubbed returns the record. ok is false if the store has none yet.
func (db *DB) Scrubbed() (s Scrubbed, ok bool, err error) {
	value, closer, err := db.Get(scrubbedKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return Scrubbed{}, false, nil
	}
	if err != nil {
		return Scrubbed{}, false, WrapRead("read the scrub's progress", err)
	}
	s, err = decodeScrubbed(value)
	return s, err == nil, errors.Join(err, closer.Close())
}

// SetScrubbed writes the record. It may run beside the store's other writers.
func (db *DB) SetScrubbed(s Scrubbed) (err error) {
	defer Recover(&err)
	return WrapRead("record the scrub's progress", db.Set(scrubbedKey, encodeScrubbed(s), pebble.NoSync))
}
