package store

import (
	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/codec"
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

const scrubbedVersion = 1

var scrubbedKey = LocalKey("scrubbed")

func encodeScrubbed(s Scrubbed) []byte {
	running := byte(0)
	if s.Running {
		running = 1
	}
	b := append(codec.AppendUint64s([]byte{scrubbedVersion}, uint64(s.Finished)), running)
	return codec.Seal(codec.AppendUint64s(b, s.Next))
}

func decodeScrubbed(b []byte) (Scrubbed, error) {
	r := codec.Open(b, scrubbedVersion)
	finished, running, next := r.Uint64(), r.Byte(), r.Uint64()
	r.Failed = r.Failed || running > 1
	return Scrubbed{int64(finished), running == 1, next}, CheckRecord(&r, "the record of the scrub's progress is damaged")
}

// Scrubbed returns the record. ok is false if the store has none yet.
func (db *DB) Scrubbed() (s Scrubbed, ok bool, err error) {
	value, found, err := Get(db, scrubbedKey, "read the scrub's progress")
	if !found {
		return Scrubbed{}, false, err
	}
	s, err = decodeScrubbed(value)
	return s, err == nil, err
}

// SetScrubbed writes the record. It may run beside the store's other writers.
func (db *DB) SetScrubbed(s Scrubbed) (err error) {
	defer Recover(&err)
	return WrapRead("record the scrub's progress", db.Set(scrubbedKey, encodeScrubbed(s), pebble.NoSync))
}
