package etcdfile

import (
	"bytes"
	"context"
	"slices"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/lib/ident"
)

// LastChanges returns the latest revision in the file and up to n of the last changes, oldest first. A cluster that
// continues the file has made the same changes.
func (l *Live) LastChanges(n int) (latest ident.Revision, changes []*mvccpb.Event, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	err = l.db.View(func(tx *bolt.Tx) error {
		records := tx.Bucket(bucketKey).Cursor()
		for k, v := records.Last(); k != nil && len(changes) < n; k, v = records.Prev() {
			kv := new(mvccpb.KeyValue)
			c, err := decodeChange(k, bytes.Clone(v), kv) // v ends with the transaction
			if err != nil {
				return err
			}
			event := &mvccpb.Event{Kv: kv}
			if c.Deleted {
				event.Type, kv.ModRevision = mvccpb.Event_DELETE, int64(c.Revision)
			}
			if len(kv.Key) > 0 { // the record of a raised revision has no key
				changes = append(changes, event)
			}
		}
		return nil
	})
	slices.Reverse(changes)
	return l.revision, changes, err
}

// Continues reports whether f is a later state of earlier, whose latest revision is given. That is so if earlier has
// each change that f has up to that revision. There must be one such change, unless earlier has none to lose.
func (f *File) Continues(ctx context.Context, earlier *File, latest ident.Revision) (continues bool, err error) {
	end := appendRevision(nil, latest+1, 0, false)
	err = earlier.view(func(earlierTx *bolt.Tx) error {
		return f.view(func(tx *bolt.Tx) error {
			known, records := earlierTx.Bucket(bucketKey), tx.Bucket(bucketKey).Cursor()
			if first, _ := known.Cursor().First(); first == nil {
				continues = true
				return nil
			}
			for k, v := records.First(); k != nil && bytes.Compare(k, end) < 0; k, v = records.Next() {
				if continues = bytes.Equal(known.Get(k), v); !continues || ctx.Err() != nil {
					break
				}
			}
			return ctx.Err()
		})
	})
	return continues, err
}
