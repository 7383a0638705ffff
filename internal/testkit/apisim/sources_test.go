package apisim

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/lease"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// state is the keys, each with its lease, and the leases at a revision.
type state struct {
	revision int64
	keys     map[string]int64
	leases   map[int64]bool
}

// source is a way to read a state. read returns the error of a call, and fails the test if a complete file is unusable.
type source struct {
	name string
	read func(context.Context, *run, *grpc.ClientConn, *state) error
}

var sources = []source{{"a list", readList}, {"a snapshot", readSnapshot}, {"a backup", readBackup}}

func readList(ctx context.Context, _ *run, conn *grpc.ClientConn, s *state) error {
	r, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: groupsStart, RangeEnd: groupsEnd, Serializable: true})
	s.revision = r.GetHeader().GetRevision()
	for _, kv := range r.GetKvs() {
		s.keys[string(kv.Key)], s.leases[kv.Lease] = kv.Lease, true
	}
	return err
}

// receiveAll returns all messages of a stream that was just opened.
func receiveAll[M any](stream interface{ Recv() (*M, error) }, err error) (all []*M, _ error) {
	for err == nil {
		var m *M
		if m, err = stream.Recv(); err == io.EOF {
			return all, nil
		}
		all = append(all, m)
	}
	return nil, err
}

func readSnapshot(ctx context.Context, r *run, conn *grpc.ClientConn, s *state) error {
	messages, err := receiveAll[pb.SnapshotResponse](pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{}))
	if err == nil {
		err = s.loadSnapshot(r.dir, messages)
		r.check("a snapshot", err == nil, "A5: a snapshot is unusable: %v", err)
	}
	return err
}

// loadSnapshot reads the file as etcd does. Holdfast's import would repair some faults.
func (s *state) loadSnapshot(dir string, messages []*pb.SnapshotResponse) error {
	file, err := os.CreateTemp(dir, "snapshot")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	for _, m := range messages {
		err = errors.Join(err, errorOf(file.Write(m.Blob)))
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	db, err := bbolt.Open(file.Name(), 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	defer db.Close()
	addLease := func(id, _ []byte) error {
		s.leases[int64(binary.BigEndian.Uint64(id))] = true
		return nil
	}
	addChange := func(at, value []byte) error {
		var kv mvccpb.KeyValue
		err := proto.Unmarshal(value, &kv)
		s.revision, s.keys[string(kv.Key)] = int64(binary.BigEndian.Uint64(at)), kv.Lease
		if kv.Version == 0 {
			delete(s.keys, string(kv.Key))
		}
		return err
	}
	return db.View(func(tx *bbolt.Tx) error {
		return errors.Join(tx.Bucket([]byte("lease")).ForEach(addLease), tx.Bucket([]byte("key")).ForEach(addChange))
	})
}

func readBackup(ctx context.Context, r *run, conn *grpc.ClientConn, s *state) error {
	messages, err := receiveAll[holdfastpb.BackupResponse](holdfastpb.NewClusterClient(conn).Backup(ctx, &holdfastpb.BackupRequest{}))
	if err == nil {
		err = s.loadBackup(messages)
		r.check("a backup", err == nil, "A5: a backup is unusable: %v", err)
	}
	return err
}

// loadBackup makes a store of the records, and checks that its attachments match its keys.
func (s *state) loadBackup(messages []*holdfastpb.BackupResponse) error {
	fs, id := vfs.NewMem(), ident.Identity{Cluster: 1, Member: 1}
	err := store.Create(fs, "store", id, func(set func(key, value []byte)) (err error) {
		var chunks snapshot.Reader
		for _, m := range messages {
			err = errors.Join(err, chunks.Read(m.Chunk, func(key, value []byte) error { set(key, value); return nil }))
		}
		return err
	})
	if err != nil {
		return err
	}
	db, err := store.Open(fs, "store", id, store.Options{})
	if err != nil {
		return err
	}
	defer db.Close(false)
	kv, kvErr := mvcc.Open(db, mvcc.Options{RowCacheBytes: -1})
	leases, err := lease.Open(db)
	if err = errors.Join(kvErr, err); err != nil {
		return err
	}
	view, err := kv.View()
	if err != nil {
		return err
	}
	defer view.Close()
	s.revision = int64(view.Revision())
	view.Reader(context.Background()).Each(command.NewInterval([]byte{0}, []byte{0}), func(row mvcc.Row) bool {
		s.keys[string(row.Key())] = int64(row.Lease)
		return true
	})
	for _, l := range leases.All() {
		s.leases[int64(l.ID)] = true
	}
	var mismatch error
	err = machine.CheckLeases(context.Background(), leases, kv, func(problem string) { mismatch = errors.New(problem) })
	return errors.Join(err, mismatch)
}
