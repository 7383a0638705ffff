package wal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

const (
	plainVersion     = 1
	encryptedVersion = 2 // the same, but the data of entries is encrypted

	magic      = "HOLDFLOG"
	diskBlock  = 4096 // the unit in which disks write and lose data
	headerSize = diskBlock

	flagBegins   = 1 // the log begins with this segment, and older ones are ignored
	flagRecycled = 2 // old data follows the records
	flagState    = 4 // the hard state is set
	knownFlags   = flagBegins | flagRecycled | flagState
)

// hardState is Raft's hard state.
type hardState struct {
	term, vote, commit uint64
	set                bool
}

// header is the first block of a segment.
type header struct {
	begins    bool
	recycled  bool
	encrypted bool
	sequence  uint64
	id        ident.Identity
	start     ident.Position // the entry before the first that this segment may contain
	size      int64          // size of the segment with its header
	previous  int64          // end of the records in the previous segment; 0 if begins
	state     hardState      // hard state when the header was written
}

// encode returns the header block: magic, version, flags, eleven numbers, and a checksum in the last four bytes.
func (h *header) encode() []byte {
	b := make([]byte, headerSize)
	var flags uint32
	if h.begins {
		flags |= flagBegins
	}
	if h.recycled {
		flags |= flagRecycled
	}
	if h.state.set {
		flags |= flagState
	}
	version := uint32(plainVersion)
	if h.encrypted {
		version = encryptedVersion
	}
	le := binary.LittleEndian
	copy(b, magic)
	le.PutUint32(b[8:], version)
	le.PutUint32(b[12:], flags)
	for i, v := range []uint64{
		h.sequence, uint64(h.id.Cluster), uint64(h.id.Member), h.id.Incarnation, uint64(h.start.Index),
		uint64(h.start.Term), uint64(h.size), uint64(h.previous), h.state.term, h.state.vote, h.state.commit,
	} {
		le.PutUint64(b[16+8*i:], v)
	}
	le.PutUint32(b[headerSize-4:], crc32.Checksum(b[:headerSize-4], codec.Castagnoli))
	return b
}

// decodeHeader decodes the first block of a segment: magic (8), version (4), flags (4), eleven numbers of 8 bytes, and
// a checksum in the last four bytes. The error is ErrNewerFormat, or describes the problem in a few words.
func decodeHeader(b []byte) (header, error) {
	le := binary.LittleEndian
	if len(b) != headerSize {
		return header{}, fmt.Errorf("the header is cut off")
	}
	if string(b[:8]) != magic {
		return header{}, fmt.Errorf("the header does not begin with the mark of a Holdfast log")
	}
	if crc32.Checksum(b[:headerSize-4], codec.Castagnoli) != le.Uint32(b[headerSize-4:]) {
		return header{}, fmt.Errorf("the checksum of the header does not match")
	}
	if v := le.Uint32(b[8:]); v > encryptedVersion {
		return header{}, fmt.Errorf("%w: version %d, and this program reads up to %d",
			ErrNewerFormat, v, encryptedVersion)
	} else if v == 0 {
		return header{}, fmt.Errorf("the header has version 0, which never existed")
	}
	flags := le.Uint32(b[12:])
	var v [11]uint64
	for i := range v {
		v[i] = le.Uint64(b[16+8*i:])
	}
	h := header{
		begins:    flags&flagBegins != 0,
		recycled:  flags&flagRecycled != 0,
		encrypted: le.Uint32(b[8:]) == encryptedVersion,
		sequence:  v[0],
		id:        ident.Identity{Cluster: ident.ClusterID(v[1]), Member: ident.MemberID(v[2]), Incarnation: v[3]},
		start:     ident.Position{Index: ident.Index(v[4]), Term: ident.Term(v[5])},
		size:      int64(v[6]),
		previous:  int64(v[7]),
		state:     hardState{v[8], v[9], v[10], flags&flagState != 0},
	}
	switch {
	case flags&^knownFlags != 0:
		return header{}, fmt.Errorf("the header has the unknown flags %#x", flags&^knownFlags)
	case h.size < headerSize || h.previous < 0 || h.previous%recordAlign != 0:
		return header{}, fmt.Errorf("the header names impossible sizes")
	case h.begins != (h.previous == 0):
		return header{}, fmt.Errorf("the header contradicts itself about the segment before")
	}
	return h, nil
}
