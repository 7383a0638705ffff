package etcdfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/state/command"
)

// logWriter writes a log in etcd's format.
type logWriter struct {
	b   []byte
	crc uint32
}

func (w *logWriter) record(kind uint64, data []byte) {
	if kind != recordCRC {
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

func (w *logWriter) entry(t *testing.T, index, term uint64, r *pb.InternalRaftRequest) {
	t.Helper()
	data, err := proto.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	e, err := proto.Marshal(&raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Index: &index, Term: &term, Data: data})
	if err != nil {
		t.Fatal(err)
	}
	w.record(recordEntry, e)
}

func (w *logWriter) commit(t *testing.T, term, commit uint64) {
	t.Helper()
	s, err := proto.Marshal(&raftpb.HardState{Term: &term, Vote: new(uint64), Commit: &commit})
	if err != nil {
		t.Fatal(err)
	}
	w.record(recordState, s)
}

// voter writes a change that makes a member a voter or removes it.
func (w *logWriter) voter(t *testing.T, index, id uint64, change raftpb.ConfChangeType) {
	t.Helper()
	data, err := proto.Marshal(&raftpb.ConfChange{Type: change.Enum(), NodeId: &id})
	if err != nil {
		t.Fatal(err)
	}
	e, err := proto.Marshal(&raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Index: &index, Term: new(uint64(1)), Data: data})
	if err != nil {
		t.Fatal(err)
	}
	w.record(recordEntry, e)
}

func (w *logWriter) read(t *testing.T, after uint64) (Log, error) {
	t.Helper()
	return w.readAs(t, Summary{Index: after}, nil)
}

// readAs reads the log with this backend. If voters is not nil, there is a Raft snapshot with them.
func (w *logWriter) readAs(t *testing.T, backend Summary, voters []uint64) (Log, error) {
	t.Helper()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "member", "wal"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "member", "wal", "0000000000000000-0000000000000000.wal"), w.b, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(SnapDir(dir), 0o700); err != nil {
		t.Fatal(err)
	}
	if voters != nil {
		s, err := proto.Marshal(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index: new(uint64(1)), Term: new(uint64(1)), ConfState: &raftpb.ConfState{Voters: voters},
		}})
		if err != nil {
			t.Fatal(err)
		}
		b := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), uint64(checksum(0, s)))
		b = protowire.AppendBytes(protowire.AppendTag(b, 2, protowire.BytesType), s)
		if err := os.WriteFile(filepath.Join(SnapDir(dir), "0000000000000001-0000000000000001.snap"), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return ReadLog(LogDir(dir), SnapDir(dir), backend)
}

func put(key string) *pb.InternalRaftRequest {
	return &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key)}}
}

// TestVotersWithoutSnapshotFiles: the log or else the backend says who votes. A sole voter keeps its last writes.
func TestVotersWithoutSnapshotFiles(t *testing.T) {
	for _, c := range []struct {
		file, record []uint64
		members      map[uint64]bool
		alone        bool
	}{
		{record: []uint64{1}, alone: true},
		{record: []uint64{1}, file: []uint64{1, 2, 3}, alone: true}, // the file is left from an earlier version
		{record: []uint64{1, 2, 3}, file: []uint64{1}},
		{members: map[uint64]bool{1: true}, alone: true},
		{members: map[uint64]bool{1: true, 2: true}},
	} {
		var w logWriter
		w.record(recordCRC, nil)
		state, err := proto.Marshal(&raftpb.ConfState{Voters: c.record})
		if err != nil {
			t.Fatal(err)
		}
		w.record(recordSnapshot, protowire.AppendBytes([]byte{1 << 3, 4, 3<<3 | 2}, state))
		w.commit(t, 2, 4)
		w.entry(t, 5, 2, put("last"))
		if l, err := w.readAs(t, Summary{Index: 4, Members: c.members}, c.file); err != nil || (len(l.Commands) == 1) != c.alone {
			t.Errorf("%+v: %+v, %v", c, l, err)
		}
	}
}

// TestV2Keys: the keys of clients are found in a Raft snapshot and in both forms of a request, and etcd's own are not.
func TestV2Keys(t *testing.T) {
	keys := readV2Keys([]byte(`{"Root":{"Path":"/","Children":{"0":{"Path":"/0","Children":{"version":{"Path":"/0/version","Children":null}}},
		"1":{"Path":"/1","Children":{"a":{"Path":"/1/a","Children":null},"d":{"Path":"/1/d","Children":{"b":{"Path":"/1/d/b","Children":null}}}}}}}}`))
	request := func(method, path string) []byte {
		return protowire.AppendString(append(protowire.AppendString([]byte{1 << 3, 7, 2<<3 | 2}, method), 3<<3|2), path)
	}
	keys.apply(request("DELETE", "/1/d"))
	keys.apply(request("PUT", "/0/members/1/attributes"))
	keys.apply(protowire.AppendBytes([]byte{2<<3 | 2}, request("PUT", "/1/c")))
	if len(keys) != 2 || !keys["/1/a"] || !keys["/1/c"] {
		t.Errorf("it finds %v", keys)
	}
}

// TestReadLog: committed entries after the backend are returned once, in order. Entries of a
// deposed leader, and entries that were not acknowledged, are not.
func TestReadLog(t *testing.T) {
	var w logWriter
	w.record(recordCRC, nil)
	for i, key := range []string{"seen", "a", "overruled", "overruled too"} {
		w.entry(t, uint64(4+i), 2, put(key))
	}
	w.entry(t, 6, 3, put("b"))
	w.commit(t, 3, 6)
	w.entry(t, 7, 3, put("not acknowledged"))
	l, err := w.read(t, 4)
	if err != nil || len(l.Commands) != 2 || l.Uncommitted != 1 {
		t.Fatalf("%+v, %v", l, err)
	}
	for i, want := range []string{"a", "b"} {
		p, _, err := command.DecodePut(l.Commands[i].Payload)
		if err != nil || string(p.Key) != want || l.Commands[i].Kind != command.KindPut {
			t.Errorf("command %d: %v %q, %v", i, l.Commands[i].Kind, p.Key, err)
		}
	}
	if l, err := w.readAs(t, Summary{Index: 4}, []uint64{1}); err != nil || len(l.Commands) != 3 || l.Uncommitted != 0 {
		t.Errorf("of a member that was alone: %+v, %v", l, err)
	}
	if _, err := w.read(t, 2); !errors.Is(err, ErrLog) {
		t.Errorf("a log that begins behind the backend: %v", err)
	}
	w.commit(t, 3, 9)
	if _, err := w.read(t, 4); !errors.Is(err, ErrLog) {
		t.Errorf("a log that ends before its commit: %v", err)
	}
}

// TestOnlyVoter: entries of a sole voter are committed. All others are committed only if the log
// says so.
func TestOnlyVoter(t *testing.T) {
	const add, remove = raftpb.ConfChangeAddNode, raftpb.ConfChangeRemoveNode
	for _, c := range []struct {
		name    string
		changes []raftpb.ConfChangeType // of the members 1, 2, 2 and so on
		backend Summary
		voters  []uint64 // in the Raft snapshot
		alone   bool
	}{
		{"a new member", []raftpb.ConfChangeType{add}, Summary{}, nil, true},
		{"two members", []raftpb.ConfChangeType{add, add}, Summary{}, nil, false},
		{"two members, one of them gone", []raftpb.ConfChangeType{add, add, remove}, Summary{Index: 3}, nil, true},
		{"a member that etcd refused", []raftpb.ConfChangeType{add, add}, Summary{Index: 2, Members: map[uint64]bool{1: true}}, nil, true},
		{"a backend that names the members of an earlier cluster", []raftpb.ConfChangeType{add}, Summary{Index: 1, Members: map[uint64]bool{8: true, 9: true}}, nil, true},
		{"a log that was cut", nil, Summary{Index: 1}, []uint64{1}, true},
		{"a log that was cut, of three", nil, Summary{Index: 1}, []uint64{1, 2, 3}, false},
		{"a log that was cut, and nothing that says more", nil, Summary{Index: 1}, nil, false},
	} {
		var w logWriter
		w.record(recordCRC, nil)
		for i, change := range c.changes {
			w.voter(t, uint64(i+1), uint64(min(i+1, 2)), change)
		}
		w.entry(t, max(c.backend.Index, uint64(len(c.changes)))+1, 2, put("acknowledged"))
		l, err := w.readAs(t, c.backend, c.voters)
		if err != nil || (len(l.Commands) == 1) != c.alone || (l.Uncommitted == 0) != c.alone {
			t.Errorf("%s: %+v, %v", c.name, l, err)
		}
	}
}

// TestOldRequests: the log of etcd 3.4 has passwords where later versions have hashes. It also has
// requests of the API v2, whose field numbers mean other things in version 3.
func TestOldRequests(t *testing.T) {
	r := logReader{hashCost: bcrypt.MinCost + 1}
	commandOf := func(request []byte) (command.Command, bool) {
		t.Helper()
		c, is, err := r.commandOf(request)
		if err != nil {
			t.Fatal(err)
		}
		return c, is
	}
	long := strings.Repeat("long", 30)
	for _, c := range []struct {
		request  *pb.InternalRaftRequest
		password string
	}{
		{&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: "u", Password: "first"}}, "first"},
		{&pb.InternalRaftRequest{AuthUserChangePassword: &pb.AuthUserChangePasswordRequest{Name: "u", Password: "second"}}, "second"},
		{&pb.InternalRaftRequest{AuthUserChangePassword: &pb.AuthUserChangePasswordRequest{Name: "u", Password: long}}, long},
		{&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: "u", Options: &authpb.UserAddOptions{NoPassword: true}}}, ""},
	} {
		request, err := proto.Marshal(c.request)
		if err != nil {
			t.Fatal(err)
		}
		got, is := commandOf(request)
		change, _, err := command.DecodeAuthChange(got.Payload)
		if !is || err != nil || change.User != "u" || change.NoPassword != (c.password == "") {
			t.Fatalf("%v became %+v, %v", c.request, change, err)
		}
		if c.password == "" {
			if len(change.Hash) > 0 {
				t.Errorf("a user without a password has the hash %s", change.Hash)
			}
			continue
		}
		if err := bcrypt.CompareHashAndPassword(change.Hash, []byte(c.password)); err != nil {
			t.Errorf("%v: %v", c.request, err)
		}
		if cost, err := bcrypt.Cost(change.Hash); err != nil || cost != r.hashCost {
			t.Errorf("the hash costs %d, and the others %d: %v", cost, r.hashCost, err)
		}
	}

	// A request of the API v2 whose value looks like a put of the key "k".
	old := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), 7)
	for number, text := range []string{2: "PUT", 3: "/1/key", 4: "\n\x01k"} {
		if text != "" {
			old = protowire.AppendString(protowire.AppendTag(old, protowire.Number(number), protowire.BytesType), text)
		}
	}
	if c, is := commandOf(old); is {
		t.Errorf("a put of the API v2 became %+v", c)
	}
	if c, is := commandOf(protowire.AppendBytes(protowire.AppendTag(nil, 2, protowire.BytesType), old)); is {
		t.Errorf("a put of the API v2 within another request became %+v", c)
	}
}

// TestDamagedLog: a flipped bit in the last file is reported as damage (E3). A record that a power
// failure has cut ends the log.
func TestDamagedLog(t *testing.T) {
	var w logWriter
	w.record(recordCRC, nil)
	w.entry(t, 4, 2, put("a"))
	w.commit(t, 2, 4)
	head := len(w.b)
	w.entry(t, 5, 2, put("acknowledged"))
	w.commit(t, 2, 5)
	w.entry(t, 6, 2, put("acknowledged too"))
	w.commit(t, 2, 6)
	at := bytes.Index(w.b, []byte("acknowledged"))
	w.b[at] ^= 1
	if l, err := w.read(t, 3); !errors.Is(err, ErrLog) {
		t.Errorf("%d commands of 3, and no word of it: %v", len(l.Commands), err)
	}
	w.b[at] ^= 1
	// Change the length of the record, which then seems to reach beyond the end of the file.
	w.b[head+3] ^= 1
	if l, err := w.read(t, 3); !errors.Is(err, ErrLog) {
		t.Errorf("a length was changed: %d commands of 3, and no word of it: %v", len(l.Commands), err)
	}
	w.b[head+3] ^= 1
	w.entry(t, 7, 2, put(strings.Repeat("k", 2000)))
	clear(w.b[len(w.b)-1000:])
	if l, err := w.read(t, 3); err != nil || len(l.Commands) != 3 {
		t.Errorf("%d commands of 3 before a record of which a part is missing: %v", len(l.Commands), err)
	}
}

// FuzzReadLog: any bytes are read or refused, without a panic.
func FuzzReadLog(f *testing.F) {
	var w logWriter
	w.record(recordCRC, nil)
	f.Add(w.b)
	f.Add([]byte{1, 0, 0, 0, 0, 0, 0, 0, 8})
	f.Fuzz(func(t *testing.T, b []byte) {
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, "member", "wal"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "member", "wal", "0.wal"), b, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadLog(LogDir(dir), SnapDir(dir), Summary{}); err != nil && !errors.Is(err, ErrLog) {
			t.Error(err)
		}
		_, _, _ = new(logReader).commandOf(b)
		_, _ = decodeLease(b)
		_, _, _, _ = splitRevision(b)
	})
}
