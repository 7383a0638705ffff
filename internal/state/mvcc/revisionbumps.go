package mvcc

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/cockroachdb/pebble/v2"

	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// revisionBump is an empty record that etcd's `snapshot restore --bump-revision` leaves in a data file to raise the
// revision. It is no change of a key, but etcd hashes it and keeps it in its snapshots.
type revisionBump struct {
	revision ident.Revision
	sub      uint32
}

// bumpsKey holds the bumps of an imported store, in order: version (1), for each bump revision (8)
// and sub (4), and crc32c (4), big endian. It is written once.
var bumpsKey = store.AppendKey(nil, store.FamilyMeta, "mvcc/marks")

func encodeBumps(bumps []revisionBump) []byte {
	b := []byte{1}
	for _, m := range bumps {
		b = binary.BigEndian.AppendUint64(b, uint64(m.revision))
		b = binary.BigEndian.AppendUint32(b, m.sub)
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func readBumps(r pebble.Reader) ([]revisionBump, error) {
	b, closer, err := r.Get(bumpsKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, store.WrapRead("read the marks of raised revisions", err)
	}
	defer closer.Close()
	if len(b) > 0 && b[0] > 1 {
		return nil, store.ErrNewer
	}
	end := len(b) - 4
	if end < 1 || (end-1)%12 != 0 || crc32.Checksum(b[:end], castagnoli) != binary.BigEndian.Uint32(b[end:]) {
		return nil, corrupt("the marks of raised revisions are damaged")
	}
	var marks []revisionBump
	for at := 1; at < end; at += 12 {
		marks = append(marks, revisionBump{ident.Revision(binary.BigEndian.Uint64(b[at:])), binary.BigEndian.Uint32(b[at+8:])})
	}
	return marks, nil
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
