package etcdfile

import (
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/lib/ident"
)

// The buckets, in the order in which etcd creates them.
var (
	bucketKey            = []byte("key")
	bucketMeta           = []byte("meta")
	bucketLease          = []byte("lease")
	bucketAlarm          = []byte("alarm")
	bucketCluster        = []byte("cluster")
	bucketMembers        = []byte("members")
	bucketMembersRemoved = []byte("members_removed")
	bucketAuth           = []byte("auth")
	bucketAuthUsers      = []byte("authUsers")
	bucketAuthRoles      = []byte("authRoles")
)

var buckets = [][]byte{bucketKey, bucketMeta, bucketLease, bucketAlarm, bucketCluster, bucketMembers, bucketMembersRemoved,
	bucketAuth, bucketAuthUsers, bucketAuthRoles}

// The keys in the buckets meta and auth.
var (
	keyConsistentIndex  = []byte("consistent_index")
	keyTerm             = []byte("term")
	keyConfState        = []byte("confState")
	keyScheduledCompact = []byte("scheduledCompactRev")
	keyFinishedCompact  = []byte("finishedCompactRev")
	keyStorageVersion   = []byte("storageVersion")
	keyAuthEnabled      = []byte("authEnabled")
	keyAuthRevision     = []byte("authRevision")
)

const (
	revisionLen  = 8 + 1 + 8 // revision, '_', sub
	deletedLen   = revisionLen + 1
	deletedMark  = 't'
	revisionDash = '_'
)

// appendRevision appends the key that a change has in the bucket key.
func appendRevision(dst []byte, rev ident.Revision, sub uint64, deleted bool) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(rev))
	dst = append(dst, revisionDash)
	dst = binary.BigEndian.AppendUint64(dst, sub)
	if deleted {
		dst = append(dst, deletedMark)
	}
	return dst
}

var errRevision = errors.New("it is not a revision")

// splitRevision decodes the key of a change.
func splitRevision(b []byte) (rev ident.Revision, sub uint64, deleted bool, err error) {
	if len(b) != revisionLen && (len(b) != deletedLen || b[revisionLen] != deletedMark) || b[8] != revisionDash {
		return 0, 0, false, fmt.Errorf("the key %x: %w", b, errRevision)
	}
	rev = ident.Revision(binary.BigEndian.Uint64(b))
	if rev < 0 {
		return 0, 0, false, fmt.Errorf("the key %x: %w", b, errRevision)
	}
	return rev, binary.BigEndian.Uint64(b[9:]), len(b) == deletedLen, nil
}

// etcdLease is leasepb.Lease, which belongs to etcd's server module.
type etcdLease struct {
	ID, TTL, Remaining int64
}

func (l etcdLease) encode() []byte {
	var b []byte
	for i, v := range []int64{l.ID, l.TTL, l.Remaining} {
		if v != 0 {
			b = protowire.AppendVarint(protowire.AppendTag(b, protowire.Number(i+1), protowire.VarintType), uint64(v))
		}
	}
	return b
}

var errLease = errors.New("a lease cannot be read")

// decodeLease decodes a leasepb.Lease. It skips unknown fields.
func decodeLease(b []byte) (l etcdLease, err error) {
	fields := []*int64{&l.ID, &l.TTL, &l.Remaining}
	whole := eachField(b, func(number protowire.Number, v uint64, _ []byte) {
		if int(number) <= len(fields) {
			*fields[number-1] = int64(v)
		}
	})
	if !whole {
		return l, errLease
	}
	return l, nil
}

// eachField passes the fields of a message of etcd's server module to visit, each with its number or its bytes. It
// reports whether the message is whole.
func eachField(b []byte, visit func(field protowire.Number, v uint64, data []byte)) bool {
	for len(b) > 0 {
		field, wire, tag := protowire.ConsumeTag(b)
		if tag < 0 {
			return false
		}
		n := protowire.ConsumeFieldValue(field, wire, b[tag:])
		if n < 0 {
			return false
		}
		switch wire {
		case protowire.VarintType:
			v, _ := protowire.ConsumeVarint(b[tag:])
			visit(field, v, nil)
		case protowire.BytesType:
			data, _ := protowire.ConsumeBytes(b[tag:])
			visit(field, 0, data)
		}
		b = b[tag+n:]
	}
	return true
}
