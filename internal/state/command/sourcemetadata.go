package command

import "holdfast/internal/lib/ident"

// SourceMetadata copies, during a migration from another store (the source), the state that watch events do not carry:
// leases, users and roles, and the compacted revision. A part that is not set changes nothing.
type SourceMetadata struct {
	Epoch uint64 // of the migration for which it was proposed; see Follow
	// Leases exist at the source. One that is new here is granted; one with another TTL gets that
	// TTL. No lease expires while the cluster follows, so a TTL that is not known yet may come
	// later. A lease must be here before the first key that names it.
	Leases []LeaseGrant
	// Ended leases no longer exist at the source. One that still has keys here stays: the revision
	// that deletes them is on its way.
	Ended []ident.LeaseID
	// Users are the records of all users and roles, and of whether authentication is enabled, as
	// auth.Write sets them. They replace those of this cluster. There are none if nothing has changed.
	Users []Record
	// Compacted is the compacted revision of the source, or 0. It must not be above the revision of this store.
	Compacted ident.Revision
}

// Record is a record of the store.
type Record struct{ Key, Value []byte }

// AppendSourceMetadata appends b: epoch 1, for each lease a message 2 with TTL 1 and id 2, ended
// lease 3, for each record a message 4 with key 1 and value 2, compacted revision 5.
func AppendSourceMetadata(dst []byte, b *SourceMetadata) []byte {
	dst = appendNumber(dst, 1, int64(b.Epoch))
	for i := range b.Leases {
		dst = appendMessage(dst, 2, func(dst []byte) []byte { return AppendLeaseGrant(dst, &b.Leases[i]) })
	}
	for _, id := range b.Ended {
		dst = appendNumber(dst, 3, int64(id))
	}
	for i := range b.Users {
		dst = appendMessage(dst, 4, func(dst []byte) []byte {
			return appendBytes(appendBytes(dst, 1, b.Users[i].Key), 2, b.Users[i].Value)
		})
	}
	return appendNumber(dst, 5, int64(b.Compacted))
}

// DecodeSourceMetadata reads what AppendSourceMetadata writes. The records alias b.
// known is false if b holds a field or value that this build does not know.
func DecodeSourceMetadata(b []byte) (x SourceMetadata, known bool, err error) {
	var d decoder
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireVarint:
			x.Epoch = d.number
		case 2<<3 | wireBytes:
			x.Leases = append(x.Leases, d.leaseGrant(d.bytes))
		case 3<<3 | wireVarint:
			x.Ended = append(x.Ended, ident.LeaseID(d.number))
			d.require(d.number != 0)
		case 4<<3 | wireBytes:
			x.Users = append(x.Users, d.record(d.bytes))
		case 5<<3 | wireVarint:
			x.Compacted = ident.Revision(d.number)
		default:
			d.lossy = true
		}
	}
	return decoded(&d, x)
}

func (d *decoder) record(b []byte) (r Record) {
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireBytes:
			r.Key = d.bytes
		case 2<<3 | wireBytes:
			r.Value = d.bytes
		default:
			d.lossy = true
		}
	}
	return r
}
