package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

const (
	magic   = "HSNP"
	version = 1
	headLen = 4 + 1 + 1 + 2 + 8 + 4 + 4

	kindHead    = 1
	kindRecords = 2
	kindEnd     = 3
	kindKnown   = 4

	headerLen = 6*8 + 2*4
	endLen    = 3 * 8
)

// Errors for chunks that are refused.
var (
	// ErrChunk means that the data is not the expected chunk.
	ErrChunk = errors.New("a snapshot chunk is invalid")
	// ErrNewer means that the format of the snapshot or of its store is newer than this program supports.
	ErrNewer = errors.New("the snapshot was made by a newer version of Holdfast; start this member with that version or a later one")
)

// Header describes a snapshot. It is the contents of the first chunk.
type Header struct {
	ID             uint64 // id of the snapshot
	Cluster        ident.ClusterID
	Position       ident.Position // last entry whose effects are completely included
	Revision       ident.Revision
	Bytes          uint64 // approximate size on disk
	StoreFormat    uint32
	MachineVersion uint32
}

func appendHeader(dst []byte, h Header) []byte {
	dst = codec.AppendUint64s(dst, h.ID, uint64(h.Cluster), uint64(h.Position.Index), uint64(h.Position.Term), uint64(h.Revision), h.Bytes)
	dst = binary.BigEndian.AppendUint32(dst, h.StoreFormat)
	return binary.BigEndian.AppendUint32(dst, h.MachineVersion)
}

func decodeHeader(b []byte) (Header, error) {
	if len(b) != headerLen {
		return Header{}, fmt.Errorf("%w: its header has %d bytes instead of %d", ErrChunk, len(b), headerLen)
	}
	r := codec.NewReader(b)
	return Header{
		ID:             r.Uint64(),
		Cluster:        ident.ClusterID(r.Uint64()),
		Position:       ident.Position{Index: ident.Index(r.Uint64()), Term: ident.Term(r.Uint64())},
		Revision:       ident.Revision(r.Uint64()),
		Bytes:          r.Uint64(),
		StoreFormat:    r.Uint32(),
		MachineVersion: r.Uint32(),
	}, nil
}

// totals are the counts and the checksum of the chunks so far. The last chunk contains them.
type totals struct {
	records uint64
	bytes   uint64
	sum     uint64
}

// chain adds the payload of a chunk to the checksum of the whole.
func (t *totals) chain(payload []byte) {
	var before [8]byte
	binary.BigEndian.PutUint64(before[:], t.sum)
	var d xxhash.Digest
	d.Reset()
	d.Write(before[:])
	d.Write(payload)
	t.sum = d.Sum64()
}

func appendEnd(dst []byte, t totals) []byte {
	return codec.AppendUint64s(dst, t.records, t.bytes, t.sum)
}

func decodeEnd(b []byte) (totals, error) {
	if len(b) != endLen {
		return totals{}, fmt.Errorf("%w: its end has %d bytes instead of %d", ErrChunk, len(b), endLen)
	}
	return totals{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])}, nil
}

// beginChunk empties dst and reserves space for the header of a chunk.
func beginChunk(dst []byte) []byte { return append(dst[:0], make([]byte, headLen)...) }

// sealChunk sets the header of a chunk that beginChunk has begun.
func sealChunk(b []byte, kind byte, number uint64) []byte {
	copy(b, magic)
	b[4], b[5] = version, kind
	binary.BigEndian.PutUint64(b[8:], number)
	binary.BigEndian.PutUint32(b[16:], uint32(len(b)-headLen))
	binary.BigEndian.PutUint32(b[20:], checksum(b))
	return b
}

// checksum returns the CRC-32C of a chunk: its header up to the checksum field, and its payload.
func checksum(b []byte) uint32 {
	return codec.Checksum(b[:20], b[headLen:])
}

// openChunk checks the header of a chunk, and returns its kind and payload. It checks the version first, because the
// rest may differ in later versions. The header is: magic (bytes 0-3), version (4), kind (5), zeros (6-7), number
// (8-15), payload length (16-19), CRC-32C (20-23).
func openChunk(b []byte, number uint64) (kind byte, payload []byte, err error) {
	if len(b) < headLen || string(b[:4]) != magic {
		return 0, nil, fmt.Errorf("%w: it does not begin with %s", ErrChunk, magic)
	}
	if b[4] > version {
		return 0, nil, fmt.Errorf("%w: its format is %d, this program reads %d", ErrNewer, b[4], version)
	}
	switch {
	case uint64(binary.BigEndian.Uint32(b[16:])) != uint64(len(b)-headLen):
		return 0, nil, fmt.Errorf("%w: it has %d bytes, and says %d", ErrChunk, len(b)-headLen, binary.BigEndian.Uint32(b[16:]))
	case binary.BigEndian.Uint32(b[20:]) != checksum(b):
		return 0, nil, fmt.Errorf("%w: its checksum does not match", ErrChunk)
	case b[4] != version || b[6] != 0 || b[7] != 0:
		return 0, nil, fmt.Errorf("%w: it has no version", ErrChunk)
	case binary.BigEndian.Uint64(b[8:]) != number:
		return 0, nil, fmt.Errorf("%w: it is number %d where number %d was expected", ErrChunk, binary.BigEndian.Uint64(b[8:]), number)
	}
	return b[5], b[headLen:], nil
}

// appendRecord appends a record, without the prefix that its key shares with last. last is the previous key in the
// chunk, and empty for the first record.
func appendRecord(dst, last, key, value []byte) []byte {
	shared := codec.SharedPrefixLen(last, key)
	dst = binary.AppendUvarint(dst, uint64(shared))
	dst = binary.AppendUvarint(dst, uint64(len(key)-shared))
	dst = binary.AppendUvarint(dst, uint64(len(value)))
	return append(append(dst, key[shared:]...), value...)
}

// eachRecord calls visit for each record of a payload. The key is valid during the call. An error
// of visit ends the loop and is returned.
func eachRecord(payload []byte, visit func(key, value []byte) error) error {
	var key []byte
	for r := codec.NewReader(payload); r.Left() > 0; {
		shared, keyLen, valueLen := r.Uvarint(), r.Uvarint(), r.Uvarint()
		suffix, value := r.Bytes(keyLen), r.Bytes(valueLen)
		if r.Failed || shared > uint64(len(key)) {
			return fmt.Errorf("%w: a record is cut off", ErrChunk)
		}
		key = append(key[:shared], suffix...)
		if err := visit(key, value); err != nil {
			return err
		}
	}
	return nil
}
