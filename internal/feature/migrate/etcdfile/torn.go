package etcdfile

import (
	"bytes"
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// sectorBytes is the unit that a disk writes atomically.
const sectorBytes = 512

// isTorn reports whether a power failure has left a record incomplete, as opposed to damage at a
// later time. The preallocated file was all zeros, so a sector that was not written still is.
func isTorn(file []byte, from, to int) bool {
	for from < to {
		end := min(to, (from/sectorBytes+1)*sectorBytes)
		if len(bytes.Trim(file[from:end], "\x00")) == 0 {
			return true
		}
		from = end
	}
	return false
}

// headBytes is the length of the header of a record. The header contains the length of the record
// and the number of padding bytes after it.
const headBytes = 8

// splitHead decodes the header of a record in etcd's log. If the top bit is set, the top byte has the padding.
func splitHead(b []byte) (length, padding int64) {
	head := binary.LittleEndian.Uint64(b)
	if int64(head) < 0 {
		padding = int64(head >> 56 & 7)
	}
	return int64(head & (1<<56 - 1)), padding
}

// commitBehind looks for whole records after the end of the log, and returns the highest commit
// index in them. etcd writes a commit index only when its entries are on the disk. So a log that
// ends before those entries is damaged, not torn.
func commitBehind(b []byte) (commit uint64) {
	for at := 0; at+headBytes <= len(b); at += 8 { // records are padded to 8 bytes
		_, crc, _, size := wholeRecord(b[at:])
		if size == 0 {
			continue
		}
		// A checksum covers all records up to its own, so checking one takes two records.
		kind, next, data, _ := wholeRecord(b[at+size:])
		var s raftpb.HardState
		if kind == recordState && len(data) <= maxStateBytes && checksum(crc, data) == next && proto.Unmarshal(data, &s) == nil {
			commit = max(commit, s.GetCommit())
		}
	}
	return commit
}

// maxStateBytes is enough for the three numbers of a hard state.
const maxStateBytes = 64

// wholeRecord decodes the walpb.Record at the start of b, which may be garbage. size is its length with header and padding, or 0
// unless it has exactly the form that etcd writes: the fields type, crc and data, in this order.
func wholeRecord(b []byte) (kind byte, crc uint32, data []byte, size int) {
	if len(b) < headBytes {
		return 0, 0, nil, 0
	}
	length, padding := splitHead(b)
	if length < 4 || length+padding > int64(len(b)-headBytes) {
		return 0, 0, nil, 0
	}
	record := b[headBytes : headBytes+length]
	if record[0] != 1<<3 || record[2] != 2<<3 { // the tags of type and checksum
		return 0, 0, nil, 0
	}
	sum, n := protowire.ConsumeVarint(record[3:])
	if n < 0 {
		return 0, 0, nil, 0
	}
	if rest := record[3+n:]; len(rest) > 0 {
		if data, n = protowire.ConsumeBytes(rest[1:]); n != len(rest)-1 {
			return 0, 0, nil, 0
		}
	}
	return record[1], uint32(sum), data, headBytes + int(length+padding)
}
