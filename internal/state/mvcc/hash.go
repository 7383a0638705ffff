package mvcc

import (
	"context"
	"encoding/binary"
	"hash/crc32"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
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
	err = v.history(ctx, v.compacted, func(rev ident.Revision, sub uint32, record []byte) error {
		hash = hashRecord(hash, byte(sub), rev, record)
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
	err = v.versions(ctx, func(key []byte, mod ident.Revision, row []byte) error {
		if mod > rev {
			return nil
		}
		if len(row) == tombstoneLen {
			hash = hashRecord(hash, 'd', mod, key)
		} else {
			hash = hashRecord(hash, 'p', mod, row)
		}
		return nil
	})
	return hash, err
}

// versions calls visit for the content of the view: for each key the versions above the compacted revision, newest
// first, and then the version that a read at the compacted revision finds. key and row are valid until visit returns.
func (v *View) versions(ctx context.Context, visit func(key []byte, mod ident.Revision, row []byte) error) error {
	it, err := newVersionIter(v.snapshot)
	if err != nil {
		return err
	}
	defer it.Close()
	steps := 0
	for ok := it.First(); ok; {
		if steps++; steps%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		prefix, mod, sound := splitVersionKey(it.Key())
		if !sound {
			return corrupt("a key of the versions has no revision: %x", it.Key())
		}
		if mod <= v.revision {
			row, err := it.ValueAndErr()
			if err != nil {
				return store.WrapRead("read the value of a key", err)
			}
			if mod > v.compacted || len(row) != tombstoneLen {
				if err := visit(UserKey(prefix), mod, row); err != nil {
					return err
				}
			}
		}
		if mod <= v.compacted {
			ok = it.NextPrefix()
		} else {
			ok = it.Next()
		}
	}
	return store.WrapRead("read versions of keys", it.Error())
}

// history calls visit for the changes of the view in order, beginning at revision from.
func (v *View) history(ctx context.Context, from ident.Revision, visit func(rev ident.Revision, sub uint32, record []byte) error) error {
	steps := 0
	return store.Walk(v.snapshot, historyBetween(max(from, 0), v.revision), "read the history", func(key, record []byte) error {
		if steps++; steps%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		rev, sub, sound := splitHistoryKey(key)
		if !sound {
			return corrupt("a key of the history has no revision: %x", key)
		}
		return visit(rev, sub, record)
	})
}
