package restore

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/config"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/auth"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/store"
)

// logWriter writes the log of an etcd that was killed before its backend had any data.
type logWriter struct {
	b     []byte
	crc   uint32
	index uint64
}

func (w *logWriter) record(kind uint64, data []byte) {
	if kind != 4 {
		w.crc = crc32.Update(w.crc, crc32.MakeTable(crc32.Castagnoli), data)
	}
	r := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), kind)
	r = protowire.AppendVarint(protowire.AppendTag(r, 2, protowire.VarintType), uint64(w.crc))
	if data != nil {
		r = protowire.AppendBytes(protowire.AppendTag(r, 3, protowire.BytesType), data)
	}
	head, padding := uint64(len(r)), (8-len(r)%8)%8
	if padding != 0 {
		head |= uint64(0x80|padding) << 56
	}
	w.b = binary.LittleEndian.AppendUint64(w.b, head)
	w.b = append(append(w.b, r...), make([]byte, padding)...)
}

// entry writes a request by user, authorised at an auth revision, in etcd's format.
func (w *logWriter) entry(user string, revision uint64, r *pb.InternalRaftRequest) {
	w.index++
	r.Header = &pb.RequestHeader{ID: w.index, Username: user, AuthRevision: revision}
	data, _ := proto.Marshal(r)
	e, _ := proto.Marshal(&raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Index: &w.index, Term: new(uint64(2)), Data: data})
	w.record(2, e)
	s, _ := proto.Marshal(&raftpb.HardState{Term: new(uint64(2)), Vote: new(uint64), Commit: &w.index})
	w.record(3, s)
}

// imported imports the log and returns the resulting machine.
func (w *logWriter) imported(t *testing.T) *machine.Machine {
	dir := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(errors.Join(os.MkdirAll(filepath.Join(dir, "member", "wal"), 0o700), os.MkdirAll(filepath.Join(dir, "member", "snap"), 0o700)))
	must(os.WriteFile(filepath.Join(dir, "member", "wal", "0000000000000000-0000000000000000.wal"), w.b, 0o600))
	file, err := bolt.Open(filepath.Join(dir, "member", "snap", "db"), 0o600, nil)
	must(err)
	must(file.Update(func(tx *bolt.Tx) error {
		m, err := tx.CreateBucket([]byte("meta"))
		_, err1 := tx.CreateBucket([]byte("key"))
		return errors.Join(err, err1, m.Put([]byte("consistent_index"), binary.BigEndian.AppendUint64(nil, 1)), m.Put([]byte("term"), binary.BigEndian.AppendUint64(nil, 2)))
	}))
	must(file.Close())
	fs := vfs.NewMem()
	r, err := Run(context.Background(), Options{From: dir, DataDir: "d", Name: "a", Token: "t", SkipChecksum: true, FS: fs,
		Members: []config.InitialMember{{Name: "a", PeerURLs: []url.URL{{Scheme: "http", Host: "127.0.0.1:2380"}}}}})
	must(err)
	db, err := store.Open(fs, "d/store-1", r.Identity, store.Options{})
	must(err)
	t.Cleanup(func() { _ = db.Close(false) })
	kv, err := mvcc.Open(db, mvcc.Options{})
	must(err)
	m, err := machine.Open(db, kv, machine.Options{})
	must(err)
	return m
}

var hash = base64.StdEncoding.EncodeToString([]byte("$2a$04$0123456789012345678901"))

// begun returns a log that creates root at auth revision 3 and enables authentication.
func begun() *logWriter {
	w := &logWriter{index: 1}
	w.record(4, nil)
	w.entry("", 0, &pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: "root", HashedPassword: hash}})
	w.entry("", 0, &pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}})
	w.entry("", 0, &pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}})
	return w
}

// For these requests, etcd only checks that the caller has the root role (IsAdminPermitted), not
// the revision.
func TestReplayByOldToken(t *testing.T) {
	w := begun()
	w.entry("root", 3, &pb.InternalRaftRequest{AuthUserChangePassword: &pb.AuthUserChangePasswordRequest{Name: "root", HashedPassword: hash}})
	w.entry("root", 3, &pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: "bob", HashedPassword: hash}})
	if users := w.imported(t).Auth().Current().Users(); len(users) != 2 {
		t.Errorf("users: %q", users)
	}
}

func TestReplayRevokeByOldToken(t *testing.T) {
	w := begun()
	w.entry("root", 3, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 7, TTL: 1000000}})
	w.entry("root", 3, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("locks/1"), Lease: 7}})
	w.entry("root", 3, &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "r"}})
	w.entry("root", 3, &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 7}})
	if s := w.imported(t).State(); s.LiveKeys != 0 {
		t.Errorf("%d keys of a lease that was revoked", s.LiveKeys)
	}
}

// Under an alarm NOSPACE, etcd refuses puts when it applies them (applierV3Capped).
func TestReplayWithoutSpace(t *testing.T) {
	w := &logWriter{index: 1}
	w.record(4, nil)
	w.entry("", 0, &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 5, Alarm: pb.AlarmType_NOSPACE}})
	w.entry("", 0, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("refused"), Value: []byte("v")}})
	if s := w.imported(t).State(); s.LiveKeys != 0 {
		t.Errorf("%d keys that etcd has refused", s.LiveKeys)
	}
}

// withBob returns the number of live keys after importing a log in which bob, who may write k and
// has a token of auth revision 7, puts k with a lease and revokes the lease. before may add entries
// before the revocation.
func withBob(t *testing.T, before func(w *logWriter)) int64 {
	w := begun()                                                                                                                                                                                // auth revision 3
	w.entry("root", 3, &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "r"}})                                                                                                 // 4
	w.entry("root", 3, &pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{PermType: authpb.READWRITE, Key: []byte("k")}}}) // 5
	w.entry("root", 3, &pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: "bob", HashedPassword: hash}})                                                                         // 6
	w.entry("root", 3, &pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: "bob", Role: "r"}})                                                                        // 7
	w.entry("bob", 7, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 7, TTL: 1000000}})
	w.entry("bob", 7, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("k"), Lease: 7}})
	before(w)
	w.entry("bob", 7, &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: 7}})
	return w.imported(t).State().LiveKeys
}

// etcd refuses writes with a token that is older than the last change of users and roles, except
// from root. So it does not revoke a lease with keys for such a token.
func TestReplayByOldTokenOfAUser(t *testing.T) {
	if n := withBob(t, func(*logWriter) {}); n != 0 {
		t.Errorf("%d keys after bob has revoked their lease", n)
	}
	n := withBob(t, func(w *logWriter) {
		w.entry("root", 3, &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "other"}})
	})
	if n != 1 {
		t.Errorf("%d keys, and etcd has refused to revoke their lease", n)
	}
}

// If the keys of a revoked lease cannot be read, it is unknown whether etcd has allowed the revocation.
func TestUnreadableLeaseKeys(t *testing.T) {
	failure := errors.New("the store has failed")
	revoke := command.Command{Kind: command.KindLeaseRevoke, User: "u", AuthRevision: 1, Payload: command.AppendLeaseRevoke(nil, &command.LeaseRevoke{ID: 7})}
	if _, err := allowed(&auth.Snapshot{}, &revoke, func(ident.LeaseID, func([]byte) bool) error { return failure }); !errors.Is(err, failure) {
		t.Errorf("the error is %v", err)
	}
}
