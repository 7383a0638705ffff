package mvcc

import (
	"encoding/binary"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// revisionBump is an empty record that etcd's `snapshot restore --bump-revision` leaves in a data file to raise the
// revision. It is no change of a key, but etcd hashes it and keeps it in its snapshots.
type revisionBump historyPos

// bumpsKey holds the bumps of an imported store, in order: version (1), for each bump revision (8)
// and sub (4), and crc32c (4), big endian. It is written once.
var bumpsKey = store.AppendKey(nil, store.FamilyMeta, "mvcc/marks")

const bumpsVersion = 1

// encodeBumps returns the value of bumpsKey.
func encodeBumps(bumps []revisionBump) []byte {
	b := []byte{bumpsVersion}
	for _, m := range bumps {
		b = binary.BigEndian.AppendUint64(b, uint64(m.revision))
		b = binary.BigEndian.AppendUint32(b, m.sub)
	}
	return codec.Seal(b)
}

func readBumps(from store.Reader) (bumps []revisionBump, err error) {
	b, found, err := store.Get(from, bumpsKey, "read the marks of raised revisions")
	if !found {
		return nil, err
	}
	r := codec.Open(b, bumpsVersion)
	for r.Left() >= 8+4 {
		bumps = append(bumps, revisionBump{ident.Revision(r.Uint64()), r.Uint32()})
	}
	return bumps, store.CheckRecord(&r, "the marks of raised revisions are damaged")
}

// lastBump returns the newest bump up to rev, the only one that etcd keeps below a compaction.
func lastBump(bumps []revisionBump, rev ident.Revision) (last revisionBump) {
	for _, m := range bumps {
		if m.revision <= rev {
			last = m
		}
	}
	return last
}
