package command

import (
	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/lib/ident"
)

// MaxLeaseTTL is the longest TTL of a lease, in seconds, as in etcd.
const MaxLeaseTTL = 9_000_000_000

// LeaseGrant creates a lease. If a client leaves ID at 0, the proposer chooses one. The proposer
// also raises the TTL to the minimum that the member grants.
type LeaseGrant struct {
	ID  ident.LeaseID
	TTL int64 // seconds
}

// LeaseRevoke ends a lease and deletes the keys attached to it.
type LeaseRevoke struct{ ID ident.LeaseID }

// LeaseRenew gives leases their full TTL again. It ignores leases that do not exist.
type LeaseRenew struct{ IDs []ident.LeaseID }

// LeaseExpire ends those of the leases that have expired at the time of the command's entry.
type LeaseExpire struct{ IDs []ident.LeaseID }

// LeaseTimeToLive asks for the remaining time of a lease and the keys attached to it. It is never proposed.
type LeaseTimeToLive struct {
	ID   ident.LeaseID
	Keys bool
}

// LeaseLeases asks for all leases. It is never proposed.
type LeaseLeases struct{}

// AppendLeaseGrant appends g as an etcdserverpb.LeaseGrantRequest.
func AppendLeaseGrant(dst []byte, g *LeaseGrant) []byte {
	dst = appendNumber(dst, 1, g.TTL)
	return appendNumber(dst, 2, int64(g.ID))
}

// AppendLeaseRevoke appends r as an etcdserverpb.LeaseRevokeRequest.
func AppendLeaseRevoke(dst []byte, r *LeaseRevoke) []byte { return appendNumber(dst, 1, int64(r.ID)) }

// AppendLeaseRenew appends r: field 1 for each lease, so that one lease makes an etcdserverpb.LeaseKeepAliveRequest.
func AppendLeaseRenew(dst []byte, r *LeaseRenew) []byte { return appendLeases(dst, r.IDs) }

// AppendLeaseExpire appends e: field 1 for each lease.
func AppendLeaseExpire(dst []byte, e *LeaseExpire) []byte { return appendLeases(dst, e.IDs) }

func appendLeases(dst []byte, ids []ident.LeaseID) []byte {
	for _, id := range ids {
		// Write a zero as well, because the reply has one answer for each position.
		dst = protowire.AppendTag(dst, 1, protowire.VarintType)
		dst = protowire.AppendVarint(dst, uint64(id))
	}
	return dst
}

// In the decoders of this file, known is false if b holds a field or value that this build does not know.

// DecodeLeaseGrant reads an etcdserverpb.LeaseGrantRequest.
func DecodeLeaseGrant(b []byte) (g LeaseGrant, known bool, err error) {
	var d decoder
	g = d.leaseGrant(b)
	return decoded(&d, g)
}

func (d *decoder) leaseGrant(b []byte) (g LeaseGrant) {
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireVarint:
			g.TTL = int64(d.number)
		case 2<<3 | wireVarint:
			g.ID = ident.LeaseID(d.number)
		default:
			d.lossy = true
		}
	}
	return g
}

// DecodeLeaseRevoke reads an etcdserverpb.LeaseRevokeRequest.
func DecodeLeaseRevoke(b []byte) (r LeaseRevoke, known bool, err error) {
	r.ID, known, err = DecodeLeaseKeepAlive(b) // the same fields
	return r, known, err
}

// DecodeLeaseRenew reads what AppendLeaseRenew writes. The result does not alias b.
func DecodeLeaseRenew(b []byte) (r LeaseRenew, known bool, err error) {
	r.IDs, known, err = decodeLeases(b)
	return r, known, err
}

// DecodeLeaseExpire reads what AppendLeaseExpire writes. The result does not alias b.
func DecodeLeaseExpire(b []byte) (e LeaseExpire, known bool, err error) {
	e.IDs, known, err = decodeLeases(b)
	return e, known, err
}

// DecodeLeaseKeepAlive reads an etcdserverpb.LeaseKeepAliveRequest. The id is 0 if the field is missing.
func DecodeLeaseKeepAlive(b []byte) (id ident.LeaseID, known bool, err error) {
	var d decoder
	for d.next(&b) {
		if d.expect(1<<3 | wireVarint) {
			id = ident.LeaseID(d.number)
		}
	}
	return decoded(&d, id)
}

// DecodeLeaseTimeToLive reads an etcdserverpb.LeaseTimeToLiveRequest.
func DecodeLeaseTimeToLive(b []byte) (r LeaseTimeToLive, known bool, err error) {
	var d decoder
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireVarint:
			r.ID = ident.LeaseID(d.number)
		case 2<<3 | wireVarint:
			r.Keys = d.number != 0
		default:
			d.lossy = true
		}
	}
	return decoded(&d, r)
}

// DecodeLeaseLeases reads an etcdserverpb.LeaseLeasesRequest, which has no field.
func DecodeLeaseLeases(b []byte) (r LeaseLeases, known bool, err error) {
	var d decoder
	for d.next(&b) {
		d.lossy = true
	}
	return decoded(&d, r)
}

func decodeLeases(b []byte) (ids []ident.LeaseID, known bool, err error) {
	var d decoder
	for d.next(&b) {
		if d.expect(1<<3 | wireVarint) {
			ids = append(ids, ident.LeaseID(d.number))
		}
	}
	return decoded(&d, ids)
}
