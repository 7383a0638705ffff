package etcdfile

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	bolt "go.etcd.io/bbolt"

	"holdfast/internal/lib/ident"
)

// shadowed says which records of a file have a later one of the same key. Records are counted from the first one on.
type shadowed []uint64

func (s shadowed) set(i int)      { s[i/64] |= 1 << (i % 64) }
func (s shadowed) has(i int) bool { return s[i/64]&(1<<(i%64)) != 0 }

// keysAtATime bounds findShadowed to some 50 MB of memory. With more changed keys it reads the file several times.
const keysAtATime = 1 << 20

// findShadowed marks, by their position in the bucket "key", the records up to the revision at that a later one of the same key
// replaces. It reads backwards and remembers the keys seen; only those from since on, because the file is compacted up to there.
// To keep about atATime keys in memory, it makes several passes, each for a share of the keys' hashes.
func findShadowed(ctx context.Context, tx *bolt.Tx, since, at ident.Revision, atATime int) (shadowed, error) {
	c := tx.Bucket(bucketKey).Cursor()
	first, end := appendRevision(nil, since, 0, false), appendRevision(nil, at+1, 0, false)
	records, changed := 0, 0
	for k, _ := c.First(); k != nil && string(k) < string(end); k, _ = c.Next() {
		if records++; string(k) >= string(first) {
			changed++
		}
		if records%1024 == 0 && ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	found := make(shadowed, records/64+1)
	parts := uint64(changed/atATime + 1)
	for part := range parts {
		later := map[[16]byte]struct{}{}
		var v []byte
		k, _ := c.Seek(end)
		if k == nil {
			k, v = c.Last()
		} else {
			k, v = c.Prev()
		}
		for i := records - 1; i >= 0; i-- {
			if i%1024 == 0 && ctx.Err() != nil {
				return nil, ctx.Err()
			}
			var key []byte // the record of a revision that was only raised is empty, and counts as one of the empty key
			if !scanFields(v, &key) || key == nil && len(v) > 0 {
				return nil, fmt.Errorf("the record %x: %w: it has no key", k, ErrNotSnapshot)
			}
			sum := sha256.Sum256(key)
			if id := [16]byte(sum[:]); binary.BigEndian.Uint64(sum[16:])%parts == part {
				if _, ok := later[id]; ok {
					found.set(i)
				} else if string(k) >= string(first) {
					later[id] = struct{}{}
				}
			}
			k, v = c.Prev()
		}
	}
	return found, nil
}
