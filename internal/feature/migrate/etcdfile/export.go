package etcdfile

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/member"
	"holdfast/internal/state/mvcc"
)

// ExportConfig has the input of Export.
type ExportConfig struct {
	// View is from WholeView if the store has a writer. It is closed as soon as it has been read, before the file is
	// written, and in any case when Export returns.
	View *mvcc.View
	// Dir is the directory for temporary files. Export creates it, and nothing else may use it.
	Dir string
	// FS has Dir, and must be on the disk. nil means vfs.Default.
	FS vfs.FS
	// Alarms are the raised alarms.
	Alarms []*pb.AlarmMember
	// Room is asked before about this many bytes are written. Its error ends the export. It may be nil.
	Room func(bytes int64) error
}

// StorageVersion is the format version in a snapshot. It is the oldest version that has a name in
// etcd. etcd 3.6 and later accept it and convert the file when they start; 3.4 and 3.5 ignore it.
// Every etcd refuses a version newer than its own.
const StorageVersion = "3.6.0"

// batchBytes is the size of a transaction or batch.
const batchBytes = 8 << 20

// exportBatchBytes is the size of a transaction that is not synced. It fits into the processor's cache.
const exportBatchBytes = 512 << 10

// Export makes a snapshot in etcd's format of the state that a view shows. It reads the view once in order and closes
// it. After that it does not use the store. When ctx ends, Export stops and deletes its files.
func Export(ctx context.Context, c ExportConfig) (_ *Snapshot, err error) {
	c.FS = cmp.Or(c.FS, vfs.Default)
	defer func() {
		if err != nil {
			_ = c.FS.RemoveAll(c.Dir)
			err = fmt.Errorf("make a snapshot: %w", err)
		}
	}()
	if c.Room == nil {
		c.Room = func(int64) error { return nil }
	}
	parts, path := filepath.Join(c.Dir, "parts"), filepath.Join(c.Dir, "db")
	e := &exporter{ExportConfig: c, ctx: ctx}
	if err := cmp.Or(e.collect(parts), c.View.Close()); err != nil {
		return nil, err
	}
	size, err := e.write(path)
	if err != nil {
		return nil, err
	}
	if err := c.FS.RemoveAll(parts); err != nil { // the snapshot may be needed for a long time
		return nil, err
	}
	return openSnapshot(c.FS, c.Dir, path, size)
}

// exporter is the state of one Export.
type exporter struct {
	ExportConfig
	ctx context.Context

	rows    *sorter  // the rows in the view, by revision, number of the change and key
	marks   [][]byte // the keys of the empty records that raised the revision
	changes *sorter  // the history, by the keys that its changes have in the file

	compacted   ident.Revision
	index, term uint64
	confState   []byte
	leases      []lease.Lease
	users       *auth.Snapshot
}

// The first byte of a change.
const (
	changeIsValue = 1 // followed by the value for the file
	changeIsPut   = 2 // of the row at that revision; followed by the key
)

// collect reads all that the snapshot needs from the view, so that the view can be closed early. The store orders rows
// (versions of keys) by key and etcd by revision, so they go to a sorter, with files in dir. So does the history.
func (e *exporter) collect(dir string) error {
	if err := errors.Join(e.FS.RemoveAll(e.Dir), e.FS.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	e.rows = newSorter(e.FS, filepath.Join(dir, "rows"), e.Room)
	e.changes = newSorter(e.FS, filepath.Join(dir, "changes"), e.Room)
	e.compacted = e.View.Compacted()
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
	if err := e.rows.flush(); err != nil {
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
			etcd = append(append(etcd[:0], changeIsValue), encodeDelete(c.Key)...)
		case c.Row.Exists():
			etcd = c.Row.AppendEtcd(append(etcd[:0], changeIsValue))
		default:
			etcd = append(append(etcd[:0], changeIsPut), c.Key...)
		}
		return e.changes.put(appendRevision(nil, c.Revision, uint64(c.Sub), c.Deleted), etcd)
	})
}

// rowKey returns the key under which a row is sorted: by revision, number of the change, and key.
func rowKey(rev ident.Revision, sub uint32, key []byte) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 12+len(key)), uint64(rev))
	return append(binary.BigEndian.AppendUint32(b, sub), key...)
}

// write writes the bbolt file and returns the length of its used part.
func (e *exporter) write(path string) (size int64, err error) {
	open := func(name string, flag int, mode os.FileMode) (*os.File, error) {
		return directory.OpenFile(e.FS, name, flag, mode)
	}
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoGrowSync: true, NoFreelistSync: true, FreelistType: bolt.FreelistMapType,
		OpenFile: open, InitialMmapSize: 1 << 30}) // bbolt copies the whole transaction whenever it maps more
	if err != nil {
		return 0, fmt.Errorf("make %s: %w", path, err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	w := &fileWriter{ctx: e.ctx, db: db, room: e.Room, mapped: reading{db: db}}
	if w.tx, err = db.Begin(true); err != nil {
		return 0, err
	}
	defer func() {
		if w.tx != nil {
			_ = w.tx.Rollback()
		}
	}()
	if err := createBuckets(w.tx); err != nil {
		return 0, err
	}
	if err := e.writeKeys(w); err != nil {
		return 0, err
	}
	if err := e.writeRest(w); err != nil {
		return 0, err
	}
	if err := w.commit(); err != nil {
		return 0, err
	}
	return w.tx.Size(), nil
}

// fileWriter writes a bbolt file in transactions of limited size.
type fileWriter struct {
	ctx    context.Context
	db     *bolt.DB
	tx     *bolt.Tx
	bytes  int
	values []byte  // of the transaction
	mapped reading // each transaction reads the last pages again
	room   func(bytes int64) error
}

// commit commits the transaction if the disk has room for it, and begins the next one.
func (w *fileWriter) commit() (err error) {
	if err := cmp.Or(w.ctx.Err(), w.room(2*int64(w.bytes))); err != nil { // pages may be half empty
		return err
	}
	w.mapped.size = w.tx.Size()
	if err := w.tx.Commit(); err != nil {
		return err
	}
	w.mapped.add(w.bytes)
	w.bytes, w.values = 0, w.values[:0]
	w.tx, err = w.db.Begin(true)
	return err
}

// put appends a record to a bucket. Keys must come in order.
func (w *fileWriter) put(bucket, key, value []byte) error {
	b := w.tx.Bucket(bucket)
	b.FillPercent = 0.9 // keys come in order
	// bbolt keeps the value until the transaction ends, but most values are only valid until their iterator moves.
	w.values = append(w.values, value...)
	if err := b.Put(key, w.values[len(w.values)-len(value):]); err != nil {
		return err
	}
	if w.bytes += len(key) + len(value); w.bytes < exportBatchBytes {
		return nil
	}
	return w.commit()
}

// writeKeys fills etcd's bucket "key" in the order of revisions: first the versions that have survived the compaction, then the
// history from the compacted revision on. Where the store has not kept the sub-revisions of the former, they are numbered anew in
// the order of keys.
func (e *exporter) writeKeys(w *fileWriter) error {
	it, err := e.rows.sorted()
	if err != nil {
		return err
	}
	defer func() { _ = it.Close() }()
	var last ident.Revision
	var sub uint64
	for ok := it.First(); ok; ok = it.Next() {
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
	return e.writeHistory(w, &rowFinder{it: it, skipped: map[string][]byte{}})
}

// writeHistory writes the changes from the compacted revision on into the bucket "key". A put that was collected with its key
// only (changeIsPut) gets its KeyValue from rows, the sorted versions.
func (e *exporter) writeHistory(w *fileWriter, rows *rowFinder) error {
	it, err := e.changes.sorted()
	if err != nil {
		return err
	}
	defer func() { _ = it.Close() }()
	for ok := it.First(); ok; ok = it.Next() {
		change, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		value := change[1:]
		if change[0] == changeIsPut {
			if value, err = rows.find(ident.Revision(binary.BigEndian.Uint64(it.Key())), value); err != nil {
				return err
			}
		}
		if err := w.put(bucketKey, it.Key(), value); err != nil {
			return err
		}
	}
	return it.Error()
}

// rowFinder reads the sorted rows once, because a seek would read a block of every sort file. The rows of a revision are
// sorted by key and its changes are not, so it keeps the rows that it steps over until they are asked for.
type rowFinder struct {
	it      *pebble.Iterator
	skipped map[string][]byte // by rowKey
}

// find returns the row of a put that was collected without it. The revisions of successive calls must not decrease.
func (f *rowFinder) find(rev ident.Revision, key []byte) ([]byte, error) {
	at := rowKey(rev, 0, key)
	for ; f.it.Valid() && bytes.Compare(f.it.Key(), at) <= 0; f.it.Next() {
		row, err := f.it.ValueAndErr()
		if err != nil {
			return nil, err
		}
		f.skipped[string(f.it.Key())] = bytes.Clone(row)
	}
	row, found := f.skipped[string(at)]
	if !found {
		return nil, cmp.Or(f.it.Error(), fmt.Errorf("the history refers to a missing version of %q at revision %d", key, rev))
	}
	delete(f.skipped, string(at))
	return row, nil
}

// writeRest writes everything but the keys. The buckets of the members and of the cluster's version stay empty, because
// a cluster that is restored from the snapshot has its own. etcd 3.4 would keep the members that it finds there, and
// 3.6 would then take them for its own. An etcd does not start with a cluster version that is newer than itself.
func (e *exporter) writeRest(w *fileWriter) error {
	var failed error
	put := func(bucket, key, value []byte) {
		if failed == nil { // otherwise there may be no transaction
			failed = w.put(bucket, key, value)
		}
	}
	marshal := func(m proto.Message) []byte {
		b, err := proto.Marshal(m)
		failed = errors.Join(failed, err)
		return b
	}

	put(bucketMeta, keyConsistentIndex, encodeNumber(e.index))
	put(bucketMeta, keyTerm, encodeNumber(e.term))
	put(bucketMeta, keyConfState, e.confState)
	put(bucketMeta, keyStorageVersion, []byte(StorageVersion))
	if e.compacted != mvcc.NeverCompacted {
		at := appendRevision(nil, e.compacted, 0, false)
		put(bucketMeta, keyScheduledCompact, at)
		put(bucketMeta, keyFinishedCompact, at)
	}
	for _, l := range e.leases {
		put(bucketLease, encodeNumber(uint64(l.ID)), etcdLease{ID: int64(l.ID), TTL: l.TTL}.encode())
	}
	enabled := []byte{0}
	if e.users.Enabled() {
		enabled[0] = 1
	}
	put(bucketAuth, keyAuthEnabled, enabled)
	put(bucketAuth, keyAuthRevision, encodeNumber(e.users.Revision()))
	for _, name := range e.users.Users() {
		u := e.users.User(name)
		options := &authpb.UserAddOptions{NoPassword: u.NoPassword}
		put(bucketAuthUsers, []byte(name), marshal(&authpb.User{Name: []byte(name), Password: u.Hash, Roles: u.Roles, Options: options}))
	}
	for _, name := range e.users.Roles() {
		role := &authpb.Role{Name: []byte(name)}
		for _, p := range e.users.Role(name).Permissions {
			key, end := p.Interval.Wire()
			role.KeyPermission = append(role.KeyPermission, &authpb.Permission{PermType: authpb.Permission_Type(p.Type), Key: key, RangeEnd: end})
		}
		put(bucketAuthRoles, []byte(name), marshal(role))
	}
	for _, a := range e.Alarms {
		put(bucketAlarm, marshal(a), nil)
	}
	return failed
}
