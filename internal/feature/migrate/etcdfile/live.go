package etcdfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"sync"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
)

// Live is a backend file that grows with a running cluster. An etcd can be restored from it at any
// time. Its methods may be called from any goroutine.
//
// Each method makes its changes in one transaction, which is durable when the method returns. After an
// error, close the file and open it again; it is as it was before the failed call.
//
// Others may read the file meanwhile, from its beginning to its end, as a copy does. bbolt never changes
// a page that the state of the moment needs, but it uses pages again that no later state needs. So each
// state that a reader may have begun with is pinned until nobody has the file open.
type Live struct {
	path string
	file *os.File // that of db

	mu        sync.Mutex
	db        *bolt.DB
	pins      []pin
	revision  ident.Revision
	compacted ident.Revision // up to which everything hidden is deleted; 0 if nothing is compacted
	leases    map[ident.LeaseID]int64
}

// maxLiveBytes is the size up to which a Live grows. Twice that is mapped from the start, because bbolt
// cannot enlarge its mapping while a state is pinned.
const maxLiveBytes = 128 << 30

// Errors of a Live.
var (
	// ErrGap: a revision does not follow the last one of the file.
	ErrGap = errors.New("the revision does not follow the last one in the file")
	// ErrTooLarge: the file has reached its greatest size.
	ErrTooLarge = fmt.Errorf("the file has reached %d GiB, which is the most that can be kept current", maxLiveBytes>>30)
)

// OpenLive opens a snapshot, or the file of an earlier Live, to go on with it. It does not compare the
// checksum, which a run that was killed has left out or cut short. The errors are those of Open.
func OpenLive(path string) (_ *Live, err error) {
	f, err := Open(path, OpenOptions{SkipChecksum: true}) // checks the pages, because bbolt trusts them
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	l := &Live{path: path}
	l.db, err = openBolt(path, &bolt.Options{
		InitialMmapSize: 2 * maxLiveBytes, NoFreelistSync: true, FreelistType: bolt.FreelistMapType,
		OpenFile: func(name string, flag int, mode os.FileMode) (*os.File, error) {
			l.file, err = os.OpenFile(name, flag, mode)
			return l.file, err
		},
	})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	if err = l.dropChecksum(); err == nil {
		err = l.db.Update(l.read)
	}
	if err != nil {
		_ = l.db.Close()
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return l, nil
}

// dropChecksum removes the SHA-256 at the end of a snapshot, which the next change would make wrong. The bbolt file before it is
// a multiple of 512 bytes long.
func (l *Live) dropChecksum() error {
	info, err := l.file.Stat()
	if err != nil || info.Size()%512 == 0 {
		return err
	}
	return errors.Join(l.file.Truncate(info.Size()/512*512), l.file.Sync())
}

// read loads the latest and the compacted revision and the leases. It first adds missing buckets and clears all alarms.
func (l *Live) read(tx *bolt.Tx) error {
	if err := createBuckets(tx); err != nil {
		return err
	}
	// Nothing tells a Live of changed limits, so its tenants would become wrong unnoticed.
	if tx.Bucket(bucketHoldfast) != nil {
		if err := tx.DeleteBucket(bucketHoldfast); err != nil {
			return err
		}
	}
	// An alarm tells of the disk of a member, and an etcd would refuse writes because of it.
	if _, err := emptyBucket(tx, bucketAlarm); err != nil {
		return err
	}
	compacted, err := compactedRevision(tx, keyFinishedCompact)
	if last, _ := tx.Bucket(bucketKey).Cursor().Last(); last != nil && err == nil {
		l.revision, _, _, err = splitRevision(last)
	}
	if err != nil {
		return err
	}
	// Everything after the last change may be compacted, and its records are gone then.
	l.revision, l.compacted = max(l.revision, compacted, 1), max(compacted, 0)
	l.leases = map[ident.LeaseID]int64{}
	return tx.Bucket(bucketLease).ForEach(func(_, v []byte) error {
		one, err := decodeLease(v)
		l.leases[ident.LeaseID(one.ID)] = one.TTL
		return err
	})
}

// emptyBucket replaces a bucket by an empty one.
func emptyBucket(tx *bolt.Tx, name []byte) (*bolt.Bucket, error) {
	if err := tx.DeleteBucket(name); err != nil {
		return nil, err
	}
	return tx.CreateBucket(name)
}

// update makes a change in one transaction. do changes the fields of l in Tx.OnCommit, when the change is durable.
func (l *Live) update(do func(tx *bolt.Tx) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.pin()
	if err == nil {
		err = l.db.Update(func(tx *bolt.Tx) error {
			if tx.Size() > maxLiveBytes {
				return ErrTooLarge
			}
			return do(tx)
		})
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", l.path, err)
	}
	return nil
}

// Revision returns the latest revision in the file, and the revision up to which it is compacted.
func (l *Live) Revision() (latest, compacted ident.Revision) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.revision, l.compacted
}

// Leases returns the TTLs of the leases in the file.
func (l *Live) Leases() map[ident.LeaseID]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.leases)
}

// HasLease reports whether the file has a lease.
func (l *Live) HasLease(id ident.LeaseID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, ok := l.leases[id]
	return ok
}

// Append adds whole revisions, whose events come in the order in which the changes were made. Revisions
// that the file already has are left out. granted are leases that the revisions need and the file lacks.
func (l *Live) Append(events []*mvccpb.Event, granted []command.LeaseGrant) error {
	return l.update(func(tx *bolt.Tx) error {
		last := l.revision
		tx.OnCommit(func() { l.revision = last })
		b := tx.Bucket(bucketKey)
		b.FillPercent = 0.9 // keys come in order
		sub := uint64(0)
		for _, e := range events {
			switch rev := ident.Revision(e.Kv.ModRevision); {
			case rev <= l.revision:
				continue
			case rev == last:
				sub++
			case rev == last+1:
				last, sub = rev, 0
			default:
				return fmt.Errorf("%w: %d comes after %d", ErrGap, rev, last)
			}
			deleted := e.Type == mvccpb.Event_DELETE
			value := encodeDelete(e.Kv.Key)
			if !deleted {
				value = rowOf(new([]byte), e.Kv, last).AppendEtcd(nil) // HashKV depends on every byte
			}
			if err := b.Put(appendRevision(nil, last, sub, deleted), value); err != nil {
				return err
			}
		}
		return l.changeLeases(tx, granted, nil)
	})
}

// ChangeLeases adds leases, and removes those that have ended.
func (l *Live) ChangeLeases(granted []command.LeaseGrant, ended []ident.LeaseID) error {
	return l.update(func(tx *bolt.Tx) error { return l.changeLeases(tx, granted, ended) })
}

func (l *Live) changeLeases(tx *bolt.Tx, granted []command.LeaseGrant, ended []ident.LeaseID) (err error) {
	b := tx.Bucket(bucketLease)
	for _, id := range ended {
		err = cmp.Or(err, b.Delete(encodeNumber(uint64(id))))
		tx.OnCommit(func() { delete(l.leases, id) })
	}
	for _, g := range granted {
		err = cmp.Or(err, b.Put(encodeNumber(uint64(g.ID)), etcdLease{ID: int64(g.ID), TTL: g.TTL}.encode()))
		tx.OnCommit(func() { l.leases[g.ID] = g.TTL })
	}
	return err
}

// AuthRevision returns whether the file has authentication enabled, and the number of its last change of users.
func (l *Live) AuthRevision() (enabled bool, revision uint64, err error) {
	err = l.db.View(func(tx *bolt.Tx) error {
		enabled, revision = authStatus(tx)
		return nil
	})
	return enabled, revision, err
}

// ReplaceUsers replaces the users and roles by those of a snapshot.
func (l *Live) ReplaceUsers(from *File) error {
	return from.view(func(there *bolt.Tx) error {
		return l.update(func(tx *bolt.Tx) error {
			for _, name := range [][]byte{bucketAuth, bucketAuthUsers, bucketAuthRoles} {
				b, err := emptyBucket(tx, name)
				if err != nil {
					return err
				}
				if err := each(there, name, func(k, v []byte) error { return b.Put(k, bytes.Clone(v)) }); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// Close closes the file, and writes its SHA-256 behind it, which etcd's tools check.
func (l *Live) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.release(len(l.pins))
	err := l.addChecksum()
	if err = errors.Join(err, l.db.Close()); err != nil {
		return fmt.Errorf("close %s: %w", l.path, err)
	}
	return nil
}

// addChecksum appends the SHA-256 of the file, and syncs it.
func (l *Live) addChecksum() error {
	info, err := l.file.Stat()
	if err != nil {
		return err
	}
	sum, err := sumOf(l.file, info.Size())
	if err != nil {
		return err
	}
	if _, err = l.file.WriteAt(sum, info.Size()); err != nil {
		return errors.Join(err, l.file.Truncate(info.Size())) // the disk may be full
	}
	return l.file.Sync()
}
