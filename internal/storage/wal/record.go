package wal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/lib/codec"
)

const (
	recordHead  = 24 // bytes before the payload
	recordAlign = 8  // alignment of records
	entryHead   = 17 // size of an entry's payload before its data
	stateBytes  = 24 // size of a hard state's payload

	kindEntry = 1
	kindState = 2
	kindMark  = 3

	// maxPayload is the largest payload, and a constant of the format. An entry may contain a
	// single request, and operators may allow requests of many MiB.
	maxPayload = 1 << 30

	// MaxEntryBytes is the largest size of an entry's data. It is the same in plain and encrypted logs, because
	// they can be in one cluster.
	MaxEntryBytes = maxPayload - entryHead - cipherOverhead
)

var noPadding [recordAlign]byte

// padding returns the number of zeros after a payload of n bytes.
func padding(n int) int { return -n & (recordAlign - 1) }

// recordSize returns the size of a record whose payload has n bytes.
func recordSize(n int) int64 { return int64(recordHead + n + padding(n)) }

// frame is the decoded head of a record. body is the checksum of payload and padding, and length the size of the
// payload. synced is the offset up to which the segment was synced when the record was written.
type frame struct {
	body   uint32
	length int
	kind   byte
	synced int64
}

// checksumSeed returns the start value of the checksum of every head in a segment. It covers the data directory's
// random id (incarnation) and the segment's number, so that old records in a reused file are not valid.
func checksumSeed(incarnation, sequence uint64) uint32 {
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], incarnation)
	binary.LittleEndian.PutUint64(b[8:], sequence)
	return crc32.Checksum(b[:], codec.Castagnoli)
}

// headChecksum returns the checksum of a head. It covers the offset too, so that a misplaced record is not valid.
func headChecksum(seed uint32, offset int64, head []byte) uint32 {
	var b [8 + recordHead - 4]byte
	binary.LittleEndian.PutUint64(b[:], uint64(offset))
	copy(b[8:], head[4:recordHead])
	return crc32.Update(seed, codec.Castagnoli, b[:])
}

// encode writes the head of a record at offset to b, which has recordHead bytes.
func (f frame) encode(b []byte, seed uint32, offset int64) {
	le := binary.LittleEndian
	le.PutUint32(b[4:], f.body)
	le.PutUint32(b[8:], uint32(f.length))
	le.PutUint32(b[12:], uint32(f.kind))
	le.PutUint64(b[16:], uint64(f.synced))
	le.PutUint32(b, headChecksum(seed, offset, b))
}

// decodeFrame decodes the head of a record at offset: its own checksum (4), that of the body (4), length (4), kind (4),
// and the offset up to which the segment was synced (8). The segment's records end before limit. If the head is not
// valid, reason says why.
func decodeFrame(b []byte, seed uint32, offset, limit int64) (f frame, reason string) {
	le := binary.LittleEndian
	length, kindWord, synced := le.Uint32(b[8:]), le.Uint32(b[12:]), le.Uint64(b[16:])
	// The cheap checks come first, because the search after the end does them at every eighth byte.
	switch {
	case kindWord == 0 || kindWord > 255:
		return f, "there is no record"
	case length > maxPayload:
		return f, fmt.Sprintf("a record claims %d bytes, more than any may have", length)
	case synced < headerSize || synced > uint64(offset):
		return f, "a record has an impossible sync offset"
	case recordSize(int(length)) > limit-offset:
		return f, fmt.Sprintf("a record claims %d bytes, more than are left", length)
	case headChecksum(seed, offset, b) != le.Uint32(b):
		return f, "the checksum of a record's header does not match"
	}
	return frame{body: le.Uint32(b[4:]), length: int(length), kind: byte(kindWord), synced: int64(synced)}, ""
}

func putEntryHead(b *[entryHead]byte, e *pb.Entry) {
	binary.LittleEndian.PutUint64(b[:], e.GetTerm())
	binary.LittleEndian.PutUint64(b[8:], e.GetIndex())
	b[16] = byte(e.GetType())
}

// newEntry returns the entry with this head, which is term (8), index (8) and type (1), and this data, which it does
// not copy. pb.Entry points to its numbers, so they share one allocation with it.
func newEntry(head, data []byte) *pb.Entry {
	e := &struct {
		pb.Entry
		term, index uint64
		kind        pb.EntryType
	}{}
	e.term, e.index = binary.LittleEndian.Uint64(head), binary.LittleEndian.Uint64(head[8:])
	e.kind = pb.EntryType(head[16])
	e.Term, e.Index, e.Type = &e.term, &e.index, &e.kind
	if len(data) > 0 {
		e.Data = data
	}
	return &e.Entry
}

func putState(b []byte, s hardState) {
	binary.LittleEndian.PutUint64(b, s.term)
	binary.LittleEndian.PutUint64(b[8:], s.vote)
	binary.LittleEndian.PutUint64(b[16:], s.commit)
}

func decodeState(b []byte) hardState {
	le := binary.LittleEndian
	return hardState{le.Uint64(b), le.Uint64(b[8:]), le.Uint64(b[16:]), true}
}

// hardStateFromProto converts hs. As in Raft, nil or all zeros mean that there is no hard state.
func hardStateFromProto(hs *pb.HardState) hardState {
	if hs.GetTerm() == 0 && hs.GetVote() == 0 && hs.GetCommit() == 0 {
		return hardState{}
	}
	return hardState{hs.GetTerm(), hs.GetVote(), hs.GetCommit(), true}
}

func (s hardState) proto() *pb.HardState {
	if !s.set {
		return nil
	}
	return &pb.HardState{Term: &s.term, Vote: &s.vote, Commit: &s.commit}
}

// entryBytes returns the size of an entry with n bytes of data as Raft counts it, which is its size in protobuf.
func entryBytes(term, index uint64, n int) uint64 {
	size := uint64(2 + 1 + protowire.SizeVarint(term) + 1 + protowire.SizeVarint(index))
	if n > 0 {
		size += uint64(1 + protowire.SizeVarint(uint64(n)) + n)
	}
	return size
}
