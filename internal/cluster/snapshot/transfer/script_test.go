package transfer

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"holdfast/internal/cluster/snapshot"
	"holdfast/internal/cluster/space"
	"holdfast/internal/cluster/transport"
	"holdfast/internal/lib/clock"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
	"holdfast/internal/state/mvcc"
	"holdfast/internal/storage/datadir"
	"holdfast/internal/storage/store"
	"holdfast/internal/storage/wal"
	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/script"
)

// TestScripts holds X1 to X4. Member 1 sends, and member 2 receives. The sender's store stands at entry 1 of term 1,
// and lists the members 1 to 5. Each block prints what has happened, and then the state of both sides.
//
//	raft [term=N] [commit=N] [leader=N]   the receiver's state
//	offer NAME term=N [index=N] [asked]   a snapshot is announced; asked: with the id of the last refetch
//	deliver NAME                          its chunks arrive, and it is finished
//	abort NAME, decline NAME, claim NAME
//	refetch                               begins a Refetch
//	hold NAME, release NAME               a reader of its store
//	request to=N, sent to=N               raft asks for a snapshot; the transport has finished one
//	failed to=N, fetch to=N               the transport has given one up; member N asks the leader for one
//	observer id=N, wrong                  facts of the sender, which sends two snapshots at a time
//	disk free=N [quota]                   the receiver's disk shows N MiB free; quota: new tables fail all the same
//	wait seconds=N, stop
func TestScripts(t *testing.T) { script.Run(t, newScene) }

type scene struct {
	t        *testing.T
	sender   *Sender
	receiver *Receiver
	dir      *datadir.Dir
	source   *machine.Machine
	stop     func()
	disk     *quotaDisk

	raft      RaftState
	wrong     bool
	observers []ident.MemberID
	askedID   uint64
	offered   map[string]*Incoming
	owners    map[string]string // for the name of a directory, the last snapshot that has got it
	sending   map[ident.MemberID]transport.Source

	mu  sync.Mutex
	out []string
}

// quotaDisk may refuse the tables of a snapshot, as a quota does that its free space does not show.
type quotaDisk struct {
	*fakedisk.Disk
	quota bool
}

func (d *quotaDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if d.quota && strings.Contains(name, "/incoming/") {
		return nil, syscall.EDQUOT
	}
	return d.Disk.Create(name, category)
}

func (s *scene) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) printf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out = append(s.out, fmt.Sprintf(format, args...))
}

func openMachine(fs vfs.FS, path string, id ident.Identity) (*machine.Machine, error) {
	db, err := store.Open(fs, path, id, store.Options{BlockCacheBytes: 1 << 20, MemTableBytes: 256 << 10})
	if err != nil {
		return nil, err
	}
	kv, err := mvcc.Open(db, mvcc.Options{})
	if err != nil {
		return nil, err
	}
	return machine.Open(db, kv, machine.Options{})
}

// createFiles creates the sender's store and the receiver's data directory.
func (s *scene) createFiles(fs vfs.FS, from, to ident.Identity) {
	var members []member.Member
	for id := range ident.MemberID(5) {
		members = append(members, member.Member{ID: id + 1, PeerURLs: []string{fmt.Sprint("http://m:", 1+int(id))}})
	}
	genesis := func(set func(key, value []byte)) error {
		machine.Genesis(set, members)
		return nil
	}
	var err error
	s.check(store.Create(fs, "source", from, genesis))
	s.source, err = openMachine(fs, "source", from)
	s.check(err)
	s.dir, err = datadir.Open(fs, "/data", datadir.Options{})
	s.check(err)
	s.check(s.dir.Init(to, "two", func(logDir, storeDir string) error {
		begin := ident.Position{Index: 1, Term: 1}
		return errors.Join(store.Create(fs, storeDir, to, genesis),
			wal.Create(fs, logDir, to, begin, wal.Options{SegmentBytes: 64 << 10}))
	}))
}

func newScene(t *testing.T) script.Subject {
	s := &scene{
		t: t, offered: map[string]*Incoming{}, owners: map[string]string{}, sending: map[ident.MemberID]transport.Source{},
	}
	fs := &quotaDisk{Disk: fakedisk.New(fakedisk.Large)}
	s.disk = fs
	from := ident.Identity{Cluster: 9, Member: 1, Incarnation: 1}
	to := ident.Identity{Cluster: 9, Member: 2, Incarnation: 2}
	s.createFiles(fs, from, to)

	life, end := context.WithCancel(context.Background())
	ids := uint64(100)
	m := Member{
		Identity: from, Life: life, Clock: clock.System(), Logger: zap.NewNop(),
		Raft:  func() RaftState { return s.raft },
		Space: func() space.Verdict { return space.Verdict{} },
		NewID: func() uint64 { ids++; return ids },
		Call: func(_ context.Context, _ ident.MemberID, _ string, request []byte) ([]byte, error) {
			s.askedID = binary.BigEndian.Uint64(request[1:])
			return nil, nil
		},
	}
	s.sender = NewSender(SenderConfig{
		Member: m, MaxSending: 2, MaxAge: time.Minute,
		WithStore:  func(do func(*store.DB) error) error { return do(s.source.DB()) },
		Wrong:      func() bool { return s.wrong },
		IsObserver: func(id ident.MemberID) bool { return slices.Contains(s.observers, id) },
		Send:       func(src transport.Source) { s.sending[ident.MemberID(src.Message().GetTo())] = src },
		NotSent:    func(to ident.MemberID) { s.printf("raft must ask again for member %d", to) },
	})
	m.Identity = to
	open := func(path string) (*machine.Machine, error) { return openMachine(fs, path, to) }
	stores := NewSideStores(m, NewStores(s.dir, open), fs)
	s.receiver = NewReceiver(ReceiverConfig{
		Member: m, Stores: stores, Bytes: prometheus.NewCounter(prometheus.CounterOpts{Name: "bytes"}),
		Complete: func(in *Incoming) { s.printf("raft gets the complete %s", s.directory(in.Name)) },
		Late:     func(*raftpb.Message) { s.printf("raft gets the message alone") },
		Fail:     func(err error) { t.Error(err) },
		Keyless:  func() bool { return false },
		KeyBytes: func() int64 { return 0 },
	})
	var running sync.WaitGroup
	running.Go(func() { Run(s.sender, s.receiver) })
	s.stop = func() {
		end()
		running.Wait()
	}
	t.Cleanup(func() {
		s.stop()
		stores.CloseRetired()
		s.check(errors.Join(CloseStore(s.source), s.dir.Close()))
	})
	return s
}

func (s *scene) Do(c script.Command) {
	defer synctest.Wait()
	var in *Incoming
	if len(c.Args) > 0 {
		in = s.offered[c.Args[0]]
	}
	switch to := ident.MemberID(c.Int("to")); c.Verb {
	case "raft":
		s.raft = RaftState{
			Term: ident.Term(c.Int("term")), Commit: ident.Index(c.Int("commit")),
			Leader: ident.MemberID(c.Int("leader")),
		}
	case "offer":
		s.offer(c)
	case "deliver":
		if err := s.deliver(in); err != nil {
			s.printf("%s fails: %v", c.Args[0], err)
		}
	case "abort":
		in.Abort(errors.New("the connection was lost"))
	case "decline":
		s.printf("%s is adopted anyway: %v", c.Args[0], s.receiver.Declined(in))
	case "claim":
		claimed, err := s.receiver.Claim(in.At)
		s.check(err)
		claimed.Adopted()
		s.check(CloseStore(claimed.Machine))
	case "refetch":
		go func() { s.printf("Refetch returns: %v", s.receiver.Refetch(context.Background())) }()
	case "hold":
		s.check(in.Machine.DB().Enter())
	case "release":
		in.Machine.DB().Leave()
	case "request":
		s.sender.Request(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(to))})
	case "sent", "failed":
		s.check(s.sending[to].Close())
		delete(s.sending, to)
		if c.Verb == "failed" {
			s.sender.Failed(to)
		}
	case "fetch":
		s.raft.Leading = true
		_, err := s.sender.AnswerFetch(to, binary.BigEndian.AppendUint64([]byte{callSnapshotVersion}, 1))
		s.check(err)
	case "observer":
		s.observers = append(s.observers, ident.MemberID(c.Int("id")))
	case "wrong":
		s.wrong = true
	case "disk":
		s.disk.Show(int64(c.Int("free")) << 20)
		s.disk.quota = c.Has("quota")
	case "wait":
		s.check(clock.Sleep(s.t.Context(), clock.System(), time.Duration(c.Int("seconds"))*time.Second))
	case "stop":
		s.stop()
	default:
		s.t.Fatalf("unknown command %q", c.Verb)
	}
}

func (s *scene) offer(c script.Command) {
	id := uint64(len(s.offered) + 1)
	if c.Has("asked") {
		id = s.askedID
	}
	sink, err := s.receiver.Accept(1, &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(c.Int("term"))),
		RejectHint: new(uint64(4500)), // the size; see announceSize
		Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index: new(uint64(cmp.Or(c.Int("index"), 1))), Term: new(uint64(1)), ConfState: s.source.ConfState(),
		}},
	}, id)
	if err != nil {
		s.printf("%s is refused: %v", c.Args[0], err)
		return
	}
	in := sink.(*Incoming)
	s.offered[c.Args[0]], s.owners[in.Name] = in, c.Args[0]
}

// directory names a snapshot's directory after that snapshot. Its real name has the next free number, which depends on
// whether the directory of a replaced snapshot has been removed yet.
func (s *scene) directory(name string) string {
	if owner, ok := s.owners[name]; ok {
		return "store-" + owner
	}
	return name
}

// deliver does what the transport does with an accepted snapshot.
func (s *scene) deliver(in *Incoming) error {
	source, err := snapshot.Open(s.source.DB(), in.id)
	s.check(err)
	defer source.Close()
	for {
		chunk, err := source.Chunk(in.Next())
		if errors.Is(err, io.EOF) {
			return in.Finish()
		}
		s.check(err)
		if err := in.Write(in.Next(), chunk); err != nil {
			in.Abort(err)
			return err
		}
	}
}

func (s *scene) Output() []string {
	for _, name := range slices.Sorted(maps.Keys(s.offered)) {
		switch in := s.offered[name]; in {
		case s.receiver.mu.arriving:
			s.printf("%s is arriving in %s", name, s.directory(in.Name))
		case s.receiver.mu.complete[in.At]:
			s.printf("%s waits for raft", name)
		}
	}
	if len(s.offered) > 0 {
		names, err := s.dir.StoreNames()
		s.check(err)
		for i, name := range names {
			names[i] = s.directory(name)
		}
		s.printf("directories: %v", slices.Sorted(slices.Values(names)))
	}
	for _, to := range slices.Sorted(maps.Keys(s.sending)) {
		_, err := s.sending[to].Chunk(0)
		s.printf("sending to member %d, readable: %v", to, err == nil)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	lines := s.out
	s.out = nil
	return lines
}
