package robustness

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	etcdwal "go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/storage/wal"
	"holdfast/internal/testkit/launch"
)

// stopAndReadLog kills the members, and returns the committed entries of their logs. A member that
// got a snapshot lacks the first entries. The logs must agree, and together have every entry.
func (c *cluster) stopAndReadLog() (entries []*raftpb.Entry) {
	applied := make([]uint64, len(c.Members))
	for i, m := range c.Members {
		c.await("the status of "+m.Dir, func(ctx context.Context) error {
			status, err := m.Status(ctx)
			if err == nil {
				applied[i] = status.RaftAppliedIndex
			}
			return err
		})
	}
	c.end(syscall.SIGKILL, c.Members...)
	byIndex := map[uint64]*raftpb.Entry{}
	var first, last uint64 = math.MaxUint64, 0
	for i, m := range c.Members {
		for _, e := range readLog(c.t, m, ident.Index(applied[i])) {
			index := e.GetIndex()
			if other := byIndex[index]; other != nil && (other.GetTerm() != e.GetTerm() || !bytes.Equal(other.Data, e.Data)) {
				c.t.Fatalf("%s has applied another entry %d than the members before it", m.Dir, index)
			}
			byIndex[index], first, last = e, min(first, index), max(last, index)
		}
	}
	for index := first; index <= last; index++ {
		if byIndex[index] == nil {
			c.t.Fatalf("no log has entry %d", index)
		}
		entries = append(entries, byIndex[index])
	}
	return entries
}

// readLog returns the entries in the log of a stopped member, up to an index.
func readLog(t *testing.T, m *launch.Member, through ident.Index) []*raftpb.Entry {
	dir := filepath.Join(m.Dir, "log")
	found, err := wal.Inspect(vfs.Default, dir, nil)
	check(t, err)
	log, err := wal.Open(vfs.Default, dir, found.Identity, wal.Witness{Applied: found.Start}, wal.Options{})
	check(t, err)
	defer log.Close()
	t.Logf("%s has the entries %d to %d, the last of term %d", m, log.FirstIndex(), log.LastIndex(), log.Last().Term)
	entries, err := log.Entries(log.FirstIndex(), min(through, log.LastIndex())+1, math.MaxUint64)
	check(t, err)
	return entries
}

// persistedRequests returns the clients' requests in the entries. The checker reads requests only
// from etcd's log files, so it writes such files into dir first, with one request in each entry.
func persistedRequests(t *testing.T, dir string, entries []*raftpb.Entry) []model.EtcdRequest {
	var converted []*raftpb.Entry
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
			continue
		}
		var decoded command.Entry
		check(t, decoded.Decode(e.Data))
		for _, c := range decoded.Commands {
			request, err := etcdRequest(c)
			check(t, err)
			if request != nil {
				data, err := proto.Marshal(request)
				check(t, err)
				converted = append(converted, &raftpb.Entry{Term: e.Term, Index: new(uint64(len(converted) + 1)), Data: data})
			}
		}
	}
	log, err := etcdwal.Create(zap.NewNop(), datadir.ToWALDir(dir), nil)
	check(t, err)
	check(t, log.Save(&raftpb.HardState{Commit: new(uint64(len(converted)))}, converted))
	check(t, log.Close())
	requests, err := report.PersistedRequests(zap.NewNop(), []string{dir})
	check(t, err)
	return requests
}

// etcdRequest returns a command as etcd has it in its log, or nil if it changes no key or lease.
func etcdRequest(c command.Command) (*pb.InternalRaftRequest, error) {
	r := &pb.InternalRaftRequest{}
	switch c.Kind {
	case command.KindPut:
		return r, decode(c, &r.Put)
	case command.KindDelete:
		return r, decode(c, &r.DeleteRange)
	case command.KindTxn:
		return r, decode(c, &r.Txn)
	case command.KindCompact:
		return r, decode(c, &r.Compaction)
	case command.KindLeaseGrant:
		return r, decode(c, &r.LeaseGrant)
	case command.KindLeaseRevoke:
		return r, decode(c, &r.LeaseRevoke)
	case command.KindMemberPublish, command.KindVersionRaise, command.KindNotices:
		return nil, nil
	case command.KindLeaseRenew: // it follows the late response to a grant, and etcd's model has no deadlines
		return nil, nil
	}
	return nil, fmt.Errorf("the log has a command of the kind %q, which the traffic should not cause", c.Kind)
}

func decode[T any, P interface {
	*T
	proto.Message
}](c command.Command, request *P) error {
	*request = new(T)
	return proto.Unmarshal(c.Payload, *request)
}
