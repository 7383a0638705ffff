package lease

import (
	"encoding/binary"
	"errors"
	"fmt"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

const (
	recordVersion = 1
	ownedVersion  = 2 // of the record of a lease that has an owner
	recordLen     = 1 + 8 + 8 + 4

	partLease   = 'g'
	partRenewal = 'h' // between the other two, so that RecordOptions includes it
	partKey     = 'k'
	headLen     = 2 + 8 // family, part, and id or number of a renewal
)

// ErrRecord means that a stored record of a lease is damaged, or has a version that this program does not know.
var ErrRecord = errors.New("the record of a lease cannot be read")

// appendLeaseKey appends the key of a lease's record.
func appendLeaseKey(dst []byte, id ident.LeaseID) []byte {
	dst = append(dst, store.FamilyLease, partLease)
	return append(binary.BigEndian.AppendUint64(dst, uint64(id)), 0)
}

// appendAttachment appends the key of the record that attaches key to a lease. With an empty key,
// which no client can use, it is the lower bound of the lease's attachments.
func appendAttachment(dst []byte, id ident.LeaseID, key []byte) []byte {
	dst = append(dst, store.FamilyLease, partKey)
	dst = binary.BigEndian.AppendUint64(dst, uint64(id))
	return append(append(dst, key...), 0)
}

// attachmentsEnd returns the upper bound of the attachments of a lease.
func attachmentsEnd(id ident.LeaseID) []byte {
	if uint64(id) == 1<<64-1 {
		return []byte{store.FamilyLease, partKey + 1, 0}
	}
	return appendAttachment(nil, id+1, nil)
}

// splitAttachment splits the key of an attachment. The returned key aliases k.
func splitAttachment(k []byte) (id ident.LeaseID, key []byte, ok bool) {
	if len(k) < headLen+2 || k[0] != store.FamilyLease || k[1] != partKey || k[len(k)-1] != 0 {
		return 0, nil, false
	}
	return ident.LeaseID(binary.BigEndian.Uint64(k[2:])), k[headLen : len(k)-1], true
}

// Encode returns the value of the record of l. The id is in the record's key.
func Encode(l Lease) []byte { return appendRecord(make([]byte, 0, recordLen), l) }

func appendRecord(dst []byte, l Lease) []byte {
	version := byte(recordVersion)
	if l.Owner != "" {
		version = ownedVersion
	}
	record := codec.AppendUint64s(append(dst, version), uint64(l.TTL), l.Deadline)
	return codec.SealFrom(append(record, l.Owner...), len(dst))
}

// Decode decodes the value of the record of the lease with this id. The error is ErrRecord.
func Decode(id ident.LeaseID, b []byte) (Lease, error) {
	r := codec.Open(b, recordVersion)
	owned := r.Newer
	if owned {
		r = codec.Open(b, ownedVersion)
	}
	l := Lease{ID: id, TTL: int64(r.Uint64()), Deadline: r.Uint64()}
	if owned {
		l.Owner = string(r.Rest())
	}
	switch {
	case r.Newer:
		return Lease{}, fmt.Errorf("%w: lease %v has version %d, this build knows %d",
			ErrRecord, id, b[0], ownedVersion)
	case !r.Done() || owned && l.Owner == "":
		return Lease{}, fmt.Errorf("%w: the checksum of lease %v does not match", ErrRecord, id)
	case l.TTL <= 0 || l.TTL > MaxTTL:
		return Lease{}, fmt.Errorf("%w: lease %v has a TTL of %d s", ErrRecord, id, l.TTL)
	}
	return l, nil
}

// decodeLease decodes the record of a lease.
func decodeLease(key, value []byte) (Lease, error) {
	if len(key) != headLen+1 {
		return Lease{}, fmt.Errorf("%w: its key is %q", ErrRecord, key)
	}
	return Decode(ident.LeaseID(binary.BigEndian.Uint64(key[2:])), value)
}

// Describe returns a line that describes a stored record, for dumps: a key attached to a lease, a lease, or a renewal
// of many leases.
func Describe(key, value []byte) string {
	if id, attached, ok := splitAttachment(key); ok {
		return fmt.Sprintf("lease %v has the key %q", id, attached)
	}
	if len(key) == headLen+1 && key[1] == partLease {
		id := ident.LeaseID(binary.BigEndian.Uint64(key[2:]))
		l, err := Decode(id, value)
		if err != nil {
			return err.Error()
		}
		text := fmt.Sprintf("lease %v, TTL %d s, deadline %d ns", id, l.TTL, l.Deadline)
		if l.Owner != "" {
			text += fmt.Sprintf(", owner %q", l.Owner)
		}
		return text
	}
	if len(key) == headLen+1 && key[1] == partRenewal {
		r, err := decodeRenewal(key, value)
		if err != nil {
			return err.Error()
		}
		return fmt.Sprintf("leases %v", r)
	}
	return fmt.Sprintf("%q = %q, which is no record of leases", key, value)
}
