package mvcc

import (
	"context"
	"encoding/binary"
	"hash/crc32"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// HashKV returns a hash of the store's content at revision rev, 0 for the latest. The content is
// every version above the compacted revision and up to rev, and for each key the version that a
// read at the compacted revision finds. Members with the same content and the same two revisions
// return the same hash, however far each has got with deleting (mvcc.V5).
//
// hashed is the revision that was hashed. compacted is the compacted revision, or NeverCompacted.
// As in etcd, a negative rev stands for a revision at which the store was empty. The errors are
// ErrCompacted, ErrFutureRevision, the error of ctx, or a failure of the store.
func (s *Store) HashKV(ctx context.Context, rev ident.Revision) (hash uint32, compacted, hashed ident.Revision, err error) {
	v, err := s.View()
	if err != nil {
		return 0, 0, 0, err
	}
	defer v.Close()
	if rev >= 0 {
		if rev, err = resolveRevision(rev, v.revision, v.compacted); err != nil {
			return 0, 0, 0, err
		}
	}
	hash, err = v.hashVersions(ctx, rev)
	return hash, v.compacted, rev, err
}

// Hash returns a hash of all versions and the history, as far as reads can see them. The error is
// the error of ctx or a failure of the store.
func (s *Store) Hash(ctx context.Context) (uint32, error) {
	v, err := s.View()
	if err != nil {
		return 0, err
	}
	defer v.Close()
	hash, err := v.hashVersions(ctx, v.revision)
	if err != nil {
		return 0, err
	}
	err = walkHistory(ctx, v.snapshot, v.compacted, v.revision, func(at historyPos, record []byte) error {
		hash = hashRecord(hash, byte(at.sub), at.revision, record)
		return nil
	})
	return hash, err
}

// hashRecord adds a record to a hash. Every field has a fixed length or is preceded by its length,
// so neighbouring records cannot run into each other.
func hashRecord(hash uint32, what byte, rev ident.Revision, record []byte) uint32 {
	var head [1 + 8 + 4]byte
	head[0] = what
	binary.BigEndian.PutUint64(head[1:], uint64(rev))
	binary.BigEndian.PutUint32(head[9:], uint32(len(record)))
	return crc32.Update(crc32.Update(hash, codec.Castagnoli, head[:]), codec.Castagnoli, record)
}

// emptyHash is the hash of a store without versions. It is not 0, because JSON omits a field that
// is 0, and scripts would miss it.
var emptyHash = codec.Checksum([]byte("versions"))

// hashVersions hashes the content of the view up to rev: the row of each put, and the key of each delete.
func (v *View) hashVersions(ctx context.Context, rev ident.Revision) (hash uint32, err error) {
	hash = emptyHash
	err = walkValues(ctx, v.snapshot, rev, v.compacted, func(prefix []byte, mod ident.Revision, row []byte) error {
		if len(row) == tombstoneLen {
			hash = hashRecord(hash, 'd', mod, UserKey(prefix))
		} else {
			hash = hashRecord(hash, 'p', mod, row)
		}
		return nil
	})
	return hash, err
}
