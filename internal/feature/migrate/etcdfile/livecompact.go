package etcdfile

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	bolt "go.etcd.io/bbolt"

	"holdfast/internal/lib/ident"
)

// A Live is an etcd backend file that is kept current. findShadowed marks, by position in the bucket "key", the records
// that a later one of the same key replaces. A record whose bbolt key has deletedLen bytes is a deletion.

// deletesAtATime is how many records Compact deletes in one transaction. Others write in between.
const deletesAtATime = 10_000

// Compact deletes what a compaction at a revision hides. If it does not finish, an etcd that is restored
// from the file does so, and so does the next Compact.
//
// The records of that revision all stay, as in an export. Older ones are deleted from the first one on: if
// the delete of a key went before its last version, a run that was cut off would bring the key back.
func (l *Live) Compact(ctx context.Context, to ident.Revision) error {
	latest, since := l.Revision()
	if to <= since {
		return nil
	}
	if to > latest {
		return fmt.Errorf("compact %s at revision %d: it is at revision %d", l.path, to, latest)
	}
	mark := appendRevision(nil, to, 0, false)
	if err := l.update(func(tx *bolt.Tx) error { return tx.Bucket(bucketMeta).Put(keyScheduledCompact, mark) }); err != nil {
		return err
	}
	if err := l.deleteHidden(ctx, since, to); err != nil {
		return err
	}
	return l.update(func(tx *bolt.Tx) error {
		tx.OnCommit(func() { l.compacted = to })
		return tx.Bucket(bucketMeta).Put(keyFinishedCompact, mark)
	})
}

// deleteHidden deletes the records below the revision to that a compaction hides: deletions, and versions
// that a later one replaces. The file is compacted up to since already.
func (l *Live) deleteHidden(ctx context.Context, since, to ident.Revision) error {
	return l.db.View(func(before *bolt.Tx) error {
		superseded, err := findShadowed(ctx, before, since, to, keysAtATime)
		if err != nil {
			return fmt.Errorf("compact %s: %w", l.path, err)
		}
		end := appendRevision(nil, to, 0, false)
		c := before.Bucket(bucketKey).Cursor()
		k, _ := c.First()
		for i := 0; k != nil && string(k) < string(end); {
			var hidden [][]byte
			for ; k != nil && string(k) < string(end) && len(hidden) < deletesAtATime; k, _ = c.Next() {
				if superseded.has(i) || len(k) == deletedLen {
					hidden = append(hidden, bytes.Clone(k))
				}
				if i++; i%1024 == 0 && ctx.Err() != nil {
					return ctx.Err()
				}
			}
			err := l.update(func(tx *bolt.Tx) (err error) {
				for _, key := range hidden {
					err = cmp.Or(err, tx.Bucket(bucketKey).Delete(key))
				}
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// Hash returns what etcd's HashKV returns for the latest revision in the file. That depends on the compacted revision, so it
// calls compactedAt with the latest revision to learn how far the cluster to compare with is compacted. The file must not be
// compacted further.
func (l *Live) Hash(ctx context.Context, compactedAt func(latest ident.Revision) (ident.Revision, error)) (hash uint32, err error) {
	l.mu.Lock()
	latest, since := l.revision, l.compacted
	tx, err := l.db.Begin(false)
	l.mu.Unlock()
	if err != nil {
		return 0, err
	}
	defer func() { _ = tx.Rollback() }()
	compacted, err := compactedAt(latest)
	if err != nil {
		return 0, err
	}
	superseded, err := findShadowed(ctx, tx, since, latest, keysAtATime)
	if err != nil {
		return 0, fmt.Errorf("hash %s: %w", l.path, err)
	}
	hash = checksum(0, bucketKey)
	above := appendRevision(nil, compacted+1, 0, false)
	i := 0
	err = tx.Bucket(bucketKey).ForEach(func(k, v []byte) error {
		if string(k) >= string(above) || !superseded.has(i) && len(k) != deletedLen {
			hash = checksum(checksum(hash, k), v)
		}
		if i++; i%1024 == 0 {
			return ctx.Err()
		}
		return nil
	})
	return hash, err
}
