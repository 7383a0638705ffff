package etcdfile

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/member"
	"holdfast/internal/state/mvcc"
)

// ExportConfig has the input of Export.
type ExportConfig struct {
	// View is closed as soon as it has been read, before the file is written, and in any case when Export returns.
	View *mvcc.View
	// Dir is the directory for temporary files. Export creates it, and nothing else may use it.
	Dir string
	// Alarms are the raised alarms.
	Alarms []*pb.AlarmMember
	// Room is asked before about this many bytes are written. Its error ends the export. It may be nil.
	Room func(bytes int64) error
}

// spaceCheck is ExportConfig.Room.
type spaceCheck func(bytes int64) error

func (r spaceCheck) check(bytes int) error {
	if r == nil {
		return nil
	}
	return r(int64(bytes))
}

// StorageVersion is the format version in a snapshot. It is the oldest version that has a name in
// etcd. etcd 3.6 and later accept it and convert the file when they start; 3.4 and 3.5 ignore it.
// Every etcd refuses a version newer than its own.
const StorageVersion = "3.6.0"

// batchBytes is the size of a transaction or batch.
const batchBytes = 8 << 20

// Export makes a snapshot in etcd's format of the state that a view shows. It reads the view once in order and closes
// it. After that it does not use the store. When ctx ends, Export stops and deletes its files.
func Export(ctx context.Context, c ExportConfig) (_ *Snapshot, err error) {
	if err := os.RemoveAll(c.Dir); err != nil {
		return nil, errors.Join(fmt.Errorf("empty the directory for the snapshot: %w", err), c.View.Close())
	}
	parts := filepath.Join(c.Dir, "parts")
	if err := os.MkdirAll(parts, 0o700); err != nil {
		return nil, errors.Join(fmt.Errorf("make a directory for the snapshot: %w", err), c.View.Close())
	}
	defer func() {
		if err != nil {
			_ = os.RemoveAll(c.Dir)
		}
	}()
	e := &exporter{ExportConfig: c, ctx: ctx, rows: newSorter(parts)}
	e.rows.room = c.Room
	if e.changes, err = newChangeWriter(filepath.Join(parts, "changes")); err != nil {
		return nil, errors.Join(fmt.Errorf("make a snapshot: %w", err), c.View.Close())
	}
	defer func() { _ = e.changes.close() }()
	e.changes.room = c.Room
	err = e.collect()
	if closeErr := c.View.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return nil, fmt.Errorf("make a snapshot: %w", err)
	}
	path := filepath.Join(c.Dir, "db")
	size, err := e.write(path)
	if err == nil {
		err = os.RemoveAll(parts) // the snapshot may be needed for a long time
	}
	if err != nil {
		return nil, fmt.Errorf("make a snapshot: %w", err)
	}
	return openSnapshot(c.Dir, path, size)
}

// exporter is the state of one Export.
type exporter struct {
	ExportConfig
	ctx context.Context

	rows    *sorter  // the rows in the view, by revision, number of the change and key
	marks   [][]byte // the keys of the empty records that raised the revision
	changes *changeWriter

	revision, compacted ident.Revision
	index, term         uint64
	confState           []byte
	leases              []lease.Lease
	users               *auth.Snapshot
}

// The first byte of a change.
const (
	changeIsDelete = 1 // followed by the key
	changeIsPut    = 2 // of the row at that revision; followed by the key
	changeHasRow   = 3 // followed by the row
)

// collect reads all that the snapshot needs from the view, so that the view can be closed early. The store orders rows
// (versions of keys) by key and etcd by revision, so they go to a sorter. The history of changes goes to a file.
func (e *exporter) collect() error {
	e.revision, e.compacted = e.View.Revision(), e.View.Compacted()
	applied, err := e.View.Applied()
	if err != nil {
		return err
	}
	e.index, e.term = uint64(applied.Position.Index), uint64(applied.Position.Term)
	r := e.View.Snapshot()
	_, confState, err := member.Load(r)
	if err != nil {
		return err
	}
	if e.confState, err = json.Marshal(confState); err != nil {
		return err
	}
	users, err := auth.Open(r)
	if err != nil {
		return err
	}
	e.users = users.Snapshot()
	if err := lease.EachRecord(r, func(l lease.Lease) error { e.leases = append(e.leases, l); return nil }); err != nil {
		return err
	}
	var etcd []byte
	err = e.View.EachVersion(e.ctx, func(row mvcc.Row, sub uint32) error {
		if row.Mod >= e.compacted {
			sub = 0 // the changes contain the number
		}
		etcd = row.AppendEtcd(etcd[:0])
		return e.rows.put(rowKey(row.Mod, sub, row.Key()), etcd)
	})
	if err != nil {
		return err
	}
	err = e.View.EachRevisionBump(func(rev ident.Revision, sub uint32) error {
		e.marks = append(e.marks, appendRevision(nil, rev, uint64(sub), false))
		return nil
	})
	if err != nil {
		return err
	}
	return e.View.EachChange(e.ctx, func(c mvcc.Change) error {
		switch {
		case c.Deleted:
			return e.changes.put(c.Revision, uint64(c.Sub), []byte{changeIsDelete}, c.Key)
		case c.Row.Exists():
			etcd = c.Row.AppendEtcd(etcd[:0])
			return e.changes.put(c.Revision, uint64(c.Sub), []byte{changeHasRow}, etcd)
		}
		return e.changes.put(c.Revision, uint64(c.Sub), []byte{changeIsPut}, c.Key)
	})
}

// rowKey returns the key under which a row is sorted: by revision, number of the change, and key.
func rowKey(rev ident.Revision, sub uint32, key []byte) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 12+len(key)), uint64(rev))
	return append(binary.BigEndian.AppendUint32(b, sub), key...)
}

// write writes the bbolt file and returns the length of its used part.
func (e *exporter) write(path string) (size int64, err error) {
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoGrowSync: true, NoFreelistSync: true, FreelistType: bolt.FreelistMapType})
	if err != nil {
		return 0, fmt.Errorf("make %s: %w", path, err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	w := &fileWriter{db: db, room: e.Room}
	if err := w.begin(); err != nil {
		return 0, err
	}
	defer w.end()
	for _, name := range buckets {
		if _, err := w.tx.CreateBucketIfNotExists(name); err != nil {
			return 0, err
		}
	}
	if err := errors.Join(e.writeKeys(w), e.writeRest(w)); err != nil {
		return 0, err
	}
	if err := w.commit(); err != nil {
		return 0, err
	}
	err = db.View(func(tx *bolt.Tx) error { size = tx.Size(); return nil })
	return size, err
}

// fileWriter writes a bbolt file in transactions of limited size.
type fileWriter struct {
	db    *bolt.DB
	tx    *bolt.Tx
	bytes int
	room  spaceCheck
}

func (w *fileWriter) begin() (err error) {
	w.tx, err = w.db.Begin(true)
	w.bytes = 0
	return err
}

// commit commits the transaction if the disk has room for it.
func (w *fileWriter) commit() error {
	if err := w.room.check(2 * w.bytes); err != nil { // pages may be half empty
		return err
	}
	tx := w.tx
	w.tx = nil
	return tx.Commit()
}

func (w *fileWriter) end() {
	if w.tx != nil {
		_ = w.tx.Rollback()
	}
}

// put appends a record to a bucket. Keys must come in order.
func (w *fileWriter) put(bucket, key, value []byte) error {
	b := w.tx.Bucket(bucket)
	b.FillPercent = 0.9 // keys come in order
	// bbolt keeps the value until the transaction ends, but most values are only valid until their iterator moves.
	if err := b.Put(key, bytes.Clone(value)); err != nil {
		return err
	}
	if w.bytes += len(key) + len(value); w.bytes < batchBytes {
		return nil
	}
	if err := w.commit(); err != nil {
		return err
	}
	return w.begin()
}

// writeKeys writes the changes in the order of revisions. Below the compacted revision, the history
// is deleted and only rows are left. If the store has not kept the numbers of the changes within a
// revision either, they are numbered again in the order of keys.
func (e *exporter) writeKeys(w *fileWriter) error {
	it, err := e.rows.sorted()
	if err != nil {
		return err
	}
	defer func() { _ = it.Close() }()
	var last ident.Revision
	var sub uint64
	steps := 0
	for ok := it.First(); ok; ok = it.Next() {
		if steps++; steps%1024 == 0 && e.ctx.Err() != nil {
			return e.ctx.Err()
		}
		rev := ident.Revision(binary.BigEndian.Uint64(it.Key()))
		if rev >= e.compacted { // without compactions, e.compacted is below every revision
			break
		}
		next := uint64(binary.BigEndian.Uint32(it.Key()[8:]))
		if rev == last {
			next = max(next, sub+1)
		}
		last, sub = rev, next
		row, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		if err := w.put(bucketKey, appendRevision(nil, rev, sub, false), row); err != nil {
			return err
		}
	}
	if err := it.Error(); err != nil {
		return err
	}
	for _, mark := range e.marks {
		if err := w.put(bucketKey, mark, nil); err != nil {
			return err
		}
	}
	return e.changes.each(func(rev ident.Revision, sub uint64, change []byte) error {
		if steps++; steps%1024 == 0 && e.ctx.Err() != nil {
			return e.ctx.Err()
		}
		return e.writeChange(w, it, rev, sub, change)
	})
}

// writeChange writes one change to the bucket "key". A put that was collected without its row gets it from rows.
func (e *exporter) writeChange(w *fileWriter, rows *pebble.Iterator, rev ident.Revision, sub uint64, change []byte) error {
	rest := change[1:]
	switch change[0] {
	case changeIsDelete:
		kv := protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), rest)
		return w.put(bucketKey, appendRevision(nil, rev, sub, true), kv)
	case changeHasRow:
		return w.put(bucketKey, appendRevision(nil, rev, sub, false), rest)
	}
	key := rowKey(rev, 0, rest)
	if !rows.SeekGE(key) || string(rows.Key()) != string(key) {
		if err := rows.Error(); err != nil {
			return err
		}
		return fmt.Errorf("the history refers to a missing version of %q at revision %d", rest, rev)
	}
	row, err := rows.ValueAndErr()
	if err != nil {
		return err
	}
	return w.put(bucketKey, appendRevision(nil, rev, sub, false), row)
}

// writeRest writes everything but the keys. The buckets of the members and of the cluster's version stay empty, because
// a cluster that is restored from the snapshot has its own. etcd 3.4 would keep the members that it finds there, and
// 3.6 would then take them for its own. An etcd does not start with a cluster version that is newer than itself.
func (e *exporter) writeRest(w *fileWriter) error {
	var failed error
	put := func(bucket, key, value []byte) { failed = errors.Join(failed, w.put(bucket, key, value)) }
	number := func(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

	put(bucketMeta, keyConsistentIndex, number(e.index))
	put(bucketMeta, keyTerm, number(e.term))
	put(bucketMeta, keyConfState, e.confState)
	put(bucketMeta, keyStorageVersion, []byte(StorageVersion))
	if e.compacted != mvcc.NeverCompacted {
		at := appendRevision(nil, e.compacted, 0, false)
		put(bucketMeta, keyScheduledCompact, at)
		put(bucketMeta, keyFinishedCompact, at)
	}
	for _, l := range e.leases {
		put(bucketLease, number(uint64(l.ID)), etcdLease{ID: int64(l.ID), TTL: l.TTL}.encode())
	}
	enabled := []byte{0}
	if e.users.Enabled() {
		enabled[0] = 1
	}
	put(bucketAuth, keyAuthEnabled, enabled)
	put(bucketAuth, keyAuthRevision, number(e.users.Revision()))
	for _, name := range e.users.Users() {
		u := e.users.User(name)
		b, err := proto.Marshal(&authpb.User{
			Name: []byte(name), Password: u.Hash, Roles: u.Roles, Options: &authpb.UserAddOptions{NoPassword: u.NoPassword},
		})
		failed = errors.Join(failed, err)
		put(bucketAuthUsers, []byte(name), b)
	}
	for _, name := range e.users.Roles() {
		role := &authpb.Role{Name: []byte(name)}
		for _, p := range e.users.Role(name).Permissions {
			key, end := p.Interval.Wire()
			role.KeyPermission = append(role.KeyPermission, &authpb.Permission{PermType: authpb.Permission_Type(p.Type), Key: key, RangeEnd: end})
		}
		b, err := proto.Marshal(role)
		failed = errors.Join(failed, err)
		put(bucketAuthRoles, []byte(name), b)
	}
	for _, a := range e.Alarms {
		b, err := proto.Marshal(a)
		failed = errors.Join(failed, err)
		put(bucketAlarm, b, nil)
	}
	return failed
}
