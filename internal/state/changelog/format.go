package changelog

import (
	"encoding/binary"
	"errors"
	"fmt"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/store"
)

// A changelog record says what one Raft entry has changed and at whose request. Error texts call it a note. The running
// digest is the hash of the effects of all entries, by which members compare their states.

// ErrCorrupt means that a record or the floor (the index up to which records were deleted) is damaged, or of a version
// that this program does not know.
var ErrCorrupt = errors.New("a changelog record cannot be read")

const (
	version = 1
	sealLen = 8 + 4
	keyLen  = 1 + 8 + 1
)

// The parts that a command may have.
const (
	hasRevision = 1 << iota
	hasRequest
	hasLeases
	hasRecords

	allParts = hasRevision | hasRequest | hasLeases | hasRecords
)

var floorKey = store.AppendKey(nil, store.FamilyChangelog, "")

// AppendKey appends the key of the record of an entry.
func AppendKey(dst []byte, index ident.Index) []byte {
	return append(binary.BigEndian.AppendUint64(append(dst, store.FamilyChangelog), uint64(index)), 0)
}

// AppendBody appends n without its digest. The running digest covers these bytes. Seal completes them.
func AppendBody(dst []byte, n *Record) []byte {
	dst = append(dst, version)
	dst = binary.AppendUvarint(dst, uint64(n.Position.Term))
	dst = binary.AppendUvarint(dst, uint64(n.Revision))
	dst = binary.AppendUvarint(dst, n.Elapsed)
	dst = binary.AppendVarint(dst, n.Wall)
	dst = binary.AppendUvarint(dst, uint64(len(n.Callers)))
	for i := range n.Callers {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(n.Callers[i].Member))
		dst = command.AppendCaller(dst, &n.Callers[i].Caller)
	}
	dst = binary.AppendUvarint(dst, uint64(len(n.Commands)))
	next := 0
	for i := range n.Commands {
		dst = appendCommand(dst, n, &n.Commands[i], next)
		next = n.Commands[i].Number + 1
	}
	return dst
}

// appendCommand appends a command of the changelog record n. A byte of flags says which optional parts follow. To keep
// numbers small, revisions are counted back from that of n, and the command's index in its Raft entry from next. For a
// lease, 0 means no revision, so its distance is stored plus one.
func appendCommand(dst []byte, n *Record, c *Command, next int) []byte {
	var parts byte
	if c.Revision != 0 {
		parts |= hasRevision
	}
	if len(c.Request) > 0 {
		parts |= hasRequest
	}
	if len(c.Leases) > 0 {
		parts |= hasLeases
	}
	if len(c.Records) > 0 {
		parts |= hasRecords
	}
	dst = append(dst, byte(c.Kind), parts)
	dst = binary.AppendUvarint(dst, uint64(c.Number-next))
	dst = binary.AppendUvarint(dst, uint64(c.Caller))
	if parts&hasRevision != 0 {
		dst = binary.AppendUvarint(dst, uint64(n.Revision-c.Revision))
	}
	if parts&hasRequest != 0 {
		dst = codec.AppendSpan(dst, c.Request)
	}
	if parts&hasLeases != 0 {
		dst = binary.AppendUvarint(dst, uint64(len(c.Leases)))
		for _, l := range c.Leases {
			dst = binary.AppendUvarint(dst, uint64(l.ID))
			dst = binary.AppendUvarint(dst, uint64(l.TTL))
			back := uint64(0)
			if l.Revision != 0 {
				back = uint64(n.Revision-l.Revision) + 1
			}
			dst = binary.AppendUvarint(dst, back)
		}
	}
	if parts&hasRecords != 0 {
		dst = binary.AppendUvarint(dst, uint64(len(c.Records)))
		for _, r := range c.Records {
			dst = codec.AppendSpan(codec.AppendSpan(dst, r.Key), r.Value)
		}
	}
	return dst
}

// Seal appends the digest and the checksum to a body. The result is the value to store under key.
func Seal(body, key []byte, digest uint64) []byte {
	body = binary.BigEndian.AppendUint64(body, digest)
	return binary.BigEndian.AppendUint32(body, codec.Checksum(key, body))
}

// openKeyed is codec.Open for the records whose checksum also covers their key.
func openKeyed(key, value []byte) codec.Reader {
	end := len(value) - 4
	if end < 1 || value[0] != version || codec.Checksum(key, value[:end]) != binary.BigEndian.Uint32(value[end:]) {
		return codec.Reader{Failed: true}
	}
	return codec.NewReader(value[1:end])
}

// Decode decodes a stored changelog record, and aliases value. The key has the Raft index. The value is the body, the
// state machine's running digest (8 bytes), and a checksum that covers the key too.
func Decode(key, value []byte) (Record, error) {
	end := len(value) - sealLen
	if len(key) != keyLen || key[0] != store.FamilyChangelog || key[keyLen-1] != 0 {
		return Record{}, fmt.Errorf("%w: its key is %x", ErrCorrupt, key)
	}
	index := ident.Index(binary.BigEndian.Uint64(key[1:]))
	if end < 0 || codec.Checksum(key, value[:end+8]) != binary.BigEndian.Uint32(value[end+8:]) {
		return Record{}, fmt.Errorf("%w: the checksum of the record of entry %d does not match", ErrCorrupt, index)
	}
	n, err := DecodeBody(value[:end:end])
	if err != nil {
		return Record{}, fmt.Errorf("entry %d: %w", index, err)
	}
	n.Position.Index, n.Digest = index, binary.BigEndian.Uint64(value[end:])
	return n, nil
}

// DecodeBody decodes a changelog record without its Raft index and digest, and aliases b. The argument of each Count is
// the least size of an element, so that a damaged count cannot cause a large allocation.
func DecodeBody(b []byte) (n Record, err error) {
	r := codec.NewReader(b)
	if v := r.Byte(); v != version {
		return Record{}, fmt.Errorf("%w: it has version %d, this build reads %d", ErrCorrupt, v, version)
	}
	n.Position.Term = ident.Term(r.Uvarint())
	n.Revision = ident.Revision(r.Uvarint())
	n.Elapsed = r.Uvarint()
	n.Wall = r.Varint()
	for range r.Count(8 + 4) {
		n.Callers = append(n.Callers, Caller{ident.MemberID(r.Fixed64()), command.ReadCaller(&r)})
	}
	next := uint64(0)
	for range r.Count(4) {
		var c Command
		next = decodeCommand(&r, &n, &c, next)
		n.Commands = append(n.Commands, c)
	}
	if r.Failed || r.Left() != 0 || n.Revision < 0 {
		return Record{}, fmt.Errorf("%w: it is broken %d bytes before its end", ErrCorrupt, r.Left())
	}
	return n, nil
}

// maxCommands is above the number of commands that an entry can have.
const maxCommands = 1 << 31

// decodeCommand reads one command of the changelog record n into c; damage sets r.Failed. The command's index in its
// Raft entry is stored as the distance from next, and revisions as distances from that of n. It returns the next for
// the following command.
func decodeCommand(r *codec.Reader, n *Record, c *Command, next uint64) uint64 {
	c.Kind = command.Kind(r.Byte())
	parts := r.Byte()
	number := r.Uvarint()
	caller := r.Uvarint()
	if parts&^allParts != 0 || number >= maxCommands-next || caller >= uint64(len(n.Callers)) {
		r.Failed = true
		return next
	}
	c.Number, c.Caller = int(next+number), int(caller)
	if parts&hasRevision != 0 {
		c.Revision = revisionBefore(r, n, r.Uvarint())
	}
	if parts&hasRequest != 0 {
		c.Request = r.Span()
		r.Failed = r.Failed || len(c.Request) == 0
	}
	if parts&hasLeases != 0 {
		leases := r.Count(3)
		r.Failed = r.Failed || leases == 0
		for range leases {
			l := Lease{ID: ident.LeaseID(r.Uvarint()), TTL: int64(r.Uvarint())}
			if back := r.Uvarint(); back != 0 {
				l.Revision = revisionBefore(r, n, back-1)
			}
			c.Leases = append(c.Leases, l)
		}
	}
	if parts&hasRecords != 0 {
		records := r.Count(2)
		r.Failed = r.Failed || records == 0
		for range records {
			c.Records = append(c.Records, command.Record{Key: r.Span(), Value: r.Span()})
		}
	}
	return uint64(c.Number) + 1
}

// revisionBefore returns the revision of n minus back. A command that changed keys never has revision 0.
func revisionBefore(r *codec.Reader, n *Record, back uint64) ident.Revision {
	if back >= uint64(n.Revision) {
		r.Failed = true
		return 0
	}
	return n.Revision - ident.Revision(back)
}
