package etcdfile

import (
	"encoding/binary"
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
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

// splitRevision decodes the key of a change.
func splitRevision(b []byte) (rev ident.Revision, sub uint64, deleted bool, err error) {
	if len(b) != revisionLen && (len(b) != deletedLen || b[revisionLen] != deletedMark) || b[8] != revisionDash || int8(b[0]) < 0 {
		return 0, 0, false, fmt.Errorf("%w: the key %x: it is not a revision", ErrNotSnapshot, b)
	}
	return ident.Revision(binary.BigEndian.Uint64(b)), binary.BigEndian.Uint64(b[9:]), len(b) == deletedLen, nil
}

// decodeChange decodes a record of the bucket "key", and its value into kv. Both alias v. The change has no Row, and no
// Key if etcdutl has only raised the revision.
func decodeChange(k, v []byte, kv *mvccpb.KeyValue) (mvcc.Change, error) {
	rev, sub, deleted, err := splitRevision(k)
	if err != nil {
		return mvcc.Change{}, err
	}
	*kv = mvccpb.KeyValue{}
	if !scanFields(v, &kv.Key, &kv.CreateRevision, &kv.ModRevision, &kv.Version, &kv.Value, &kv.Lease) {
		return mvcc.Change{}, fmt.Errorf("%w: revision %d.%d: it is not a KeyValue", ErrNotSnapshot, rev, sub)
	}
	return mvcc.Change{Revision: rev, Sub: uint32(sub), Key: kv.Key, Deleted: deleted}, nil
}

// rowOf returns a KeyValue as a row of the store, which is valid until the next call with the same buffer.
func rowOf(buffer *[]byte, kv *mvccpb.KeyValue, mod ident.Revision) mvcc.Row {
	return mvcc.NewRowIn(buffer, kv.Key, kv.Value, ident.Revision(kv.CreateRevision), mod, kv.Version, ident.LeaseID(kv.Lease))
}

// encodeDelete returns the KeyValue that etcd stores for a deleted key. It has only the key.
func encodeDelete(key []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), key)
}

func encodeNumber(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// get returns a value, or nil. A missing bucket counts as empty, because etcd makes some buckets when it needs them.
func get(tx *bolt.Tx, bucket, key []byte) []byte {
	if b := tx.Bucket(bucket); b != nil {
		return b.Get(key)
	}
	return nil
}

// getNumber returns a value of 8 bytes as a number, or else 0.
func getNumber(tx *bolt.Tx, bucket, key []byte) uint64 {
	if b := get(tx, bucket, key); len(b) == 8 {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// each calls visit for the records of a bucket. A missing bucket counts as empty.
func each(tx *bolt.Tx, bucket []byte, visit func(k, v []byte) error) error {
	if b := tx.Bucket(bucket); b != nil {
		return b.ForEach(visit)
	}
	return nil
}

// authStatus returns whether authentication is enabled, and the number of the last change of users.
func authStatus(tx *bolt.Tx) (enabled bool, revision uint64) {
	return string(get(tx, bucketAuth, keyAuthEnabled)) == "\x01", getNumber(tx, bucketAuth, keyAuthRevision)
}

// compactedRevision returns the revision under keyScheduledCompact or keyFinishedCompact, or mvcc.NeverCompacted.
func compactedRevision(tx *bolt.Tx, key []byte) (ident.Revision, error) {
	b := get(tx, bucketMeta, key)
	if b == nil {
		return mvcc.NeverCompacted, nil
	}
	rev, _, _, err := splitRevision(b)
	return rev, err
}

// createBuckets adds the buckets that the file lacks.
func createBuckets(tx *bolt.Tx) error {
	for _, name := range buckets {
		if _, err := tx.CreateBucketIfNotExists(name); err != nil {
			return err
		}
	}
	return nil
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
	if !scanFields(b, &l.ID, &l.TTL, &l.Remaining) {
		return l, errLease
	}
	return l, nil
}

// scanFields stores the fields 1, 2 and so on of a message in targets. Each target is a *uint64, an *int64 or a
// *[]byte, or nil for a field that is skipped. It reports whether the message is whole.
func scanFields(b []byte, targets ...any) bool {
	return command.EachField(b, func(field protowire.Number, v uint64, data []byte) {
		if int(field) > len(targets) {
			return
		}
		switch target := targets[field-1].(type) {
		case *uint64:
			*target = v
		case *int64:
			*target = int64(v)
		case *[]byte:
			*target = data
		}
	}) == nil
}
