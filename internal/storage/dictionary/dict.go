package dictionary

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/s2"
)

// Dict is a compression dictionary: text that the values under one key prefix (a kind) have in common. Any number of
// goroutines may use it.
type Dict struct {
	id     uint64
	kind   string // the kind of values that it is for
	number uint32 // of two dictionaries for a kind, the later one has the higher number
	record []byte
	text   *s2.Dict
}

// A record of a dictionary is
//
//	version (1) | number (4, big endian) | length of kind (2, big endian) | kind | dictionary of S2
//
// Its id is the xxhash64 (seed 0) of the record.
const (
	recordVersion = 1
	recordHead    = 1 + 4 + 2
)

// ErrNewer means that a later version of this program has written a dictionary.
var ErrNewer = errors.New("a dictionary is newer than this build")

var errRecord = errors.New("a dictionary is damaged")

// newDict returns a dictionary with this text, for the values under the key prefix kind. Of two dictionaries for one
// prefix, the later has the higher number.
func newDict(kind string, number uint32, text []byte) (*Dict, error) {
	b := append(make([]byte, 0, recordHead+len(kind)+binary.MaxVarintLen16+len(text)), recordVersion)
	b = binary.BigEndian.AppendUint32(b, number)
	b = binary.BigEndian.AppendUint16(b, uint16(len(kind)))
	b = append(b, kind...)
	b = binary.AppendUvarint(b, 0) // S2 may begin a value with a match at this offset
	b = append(b, text...)
	return decode(b)
}

// decode parses the record of a dictionary, and keeps the slice: version (1) | number (4) | length of the kind (2) |
// kind | S2 dictionary. The kind is the key prefix whose values it compresses.
func decode(record []byte) (*Dict, error) {
	if len(record) > 0 && record[0] > recordVersion {
		return nil, ErrNewer
	}
	if len(record) < recordHead {
		return nil, errRecord
	}
	kindLen := int(binary.BigEndian.Uint16(record[5:]))
	if kindLen > len(record)-recordHead {
		return nil, errRecord
	}
	d := &Dict{
		id:     xxhash.Sum64(record),
		kind:   string(record[recordHead : recordHead+kindLen]),
		number: binary.BigEndian.Uint32(record[1:]),
		record: record,
		text:   s2.NewDict(record[recordHead+kindLen:]),
	}
	if d.text == nil {
		return nil, errRecord
	}
	return d, nil
}

// ID returns the id of d, by which Find finds it.
func (d *Dict) ID() uint64 { return d.id }

// Record returns the stored form of d, which Add accepts. It is read-only.
func (d *Dict) Record() []byte { return d.record }

// compress compresses value into dst, which it may replace by a larger slice.
func (d *Dict) compress(dst, value []byte) []byte { return d.text.Encode(dst[:0], value) }

// Length returns the decompressed length of packed, or 0 if packed is damaged.
func Length(packed []byte) int {
	n, err := s2.DecodedLen(packed)
	if err != nil || n > maxValueBytes {
		return 0
	}
	return n
}

// Append appends the decompressed value to dst, which should have room for Length bytes.
func (d *Dict) Append(dst, packed []byte) ([]byte, error) {
	n := Length(packed)
	if cap(dst)-len(dst) < n {
		dst = append(make([]byte, 0, len(dst)+n), dst...)
	}
	value, err := d.text.Decode(dst[len(dst):len(dst):len(dst)+n], packed)
	if err != nil {
		return dst, fmt.Errorf("unpack a value with dictionary %016x: %w", d.id, err)
	}
	return dst[:len(dst)+len(value)], nil
}

// roundTrips reports whether packed decompresses to value. scratch is a buffer for that, and is returned.
func (d *Dict) roundTrips(packed, value, scratch []byte) (bool, []byte) {
	scratch, err := d.Append(scratch[:0], packed)
	return err == nil && bytes.Equal(scratch, value), scratch
}

// known has every Dict of this process by its id. The map is replaced when one is added.
var known struct {
	adding sync.Mutex
	byID   atomic.Pointer[map[uint64]*Dict]
}

// Find returns the dictionary with this id, or nil if it was not added.
func Find(id uint64) *Dict {
	if all := known.byID.Load(); all != nil {
		return (*all)[id]
	}
	return nil
}

// Add makes the dictionary of a record known to Find. id is that under which the record was kept. The record is copied.
func Add(id uint64, record []byte) (*Dict, error) {
	if d := Find(id); d != nil {
		return d, nil
	}
	d, err := decode(bytes.Clone(record))
	if err != nil {
		return nil, err
	}
	if d.id != id {
		return nil, errRecord
	}
	d.register()
	return d, nil
}

// register makes d known to Find. It copies the map, so that Find needs no lock.
func (d *Dict) register() {
	known.adding.Lock()
	defer known.adding.Unlock()
	all := map[uint64]*Dict{d.id: d}
	if old := known.byID.Load(); old != nil {
		maps.Copy(all, *old)
	}
	known.byID.Store(&all)
}
