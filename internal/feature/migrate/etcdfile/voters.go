package etcdfile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/lib/directory"
)

// voters are the ids of the members whose votes commit an entry. They come from the newest Raft snapshot,
// in a file or in the log, and from the entries.
// The backend alone is not enough, because a restored one may still list the members
// of the cluster that the snapshot was taken from.
type voters map[uint64]bool

// apply applies a membership change. A change by joint consensus counts as if both sets voted.
func (v voters) apply(e *raftpb.Entry) error {
	var change raftpb.ConfChangeI
	switch e.GetType() {
	case raftpb.EntryConfChange:
		change = new(raftpb.ConfChange)
	case raftpb.EntryConfChangeV2:
		change = new(raftpb.ConfChangeV2)
	default:
		return nil
	}
	if err := proto.Unmarshal(e.GetData(), change.(proto.Message)); err != nil {
		return fmt.Errorf("entry %d: %w", e.GetIndex(), errRecord)
	}
	for _, c := range change.AsV2().GetChanges() {
		switch c.GetType() {
		case raftpb.ConfChangeAddNode:
			v[c.GetNodeId()] = true
		case raftpb.ConfChangeRemoveNode, raftpb.ConfChangeAddLearnerNode:
			delete(v, c.GetNodeId())
		}
	}
	return nil
}

func (v voters) applyAll(entries []*raftpb.Entry) (err error) {
	for _, e := range entries {
		err = cmp.Or(err, v.apply(e))
	}
	return err
}

// keep removes the voters that are not in members. etcd refuses some membership changes only after they are in its log,
// for example a member with the URL of another one. If members contains no voter, keep changes nothing.
func (v voters) keep(members map[uint64]bool) {
	if !slices.ContainsFunc(slices.Collect(maps.Keys(v)), func(id uint64) bool { return members[id] }) {
		return
	}
	maps.DeleteFunc(v, func(id uint64, _ bool) bool { return !members[id] })
}

// maxRaftSnapshot bounds the file of a Raft snapshot, which contains the data of the API v2.
const maxRaftSnapshot = 1 << 30

// readSnapshots reads the newest readable Raft snapshot in dir, which is the one that etcd uses. A young cluster has
// none, because its log begins with the first member. From 3.8 on, etcd writes no such files.
func (r *logReader) readSnapshots(dir string) error {
	files, err := filesIn(dir, ".snap")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, file := range files {
		s, err := readRaftSnapshot(file)
		if err != nil {
			return err
		}
		if index := s.GetMetadata().GetIndex(); index > r.v2Index {
			r.v2, r.v2Index = readV2Keys(s.GetData()), index
			r.setVoters(index, s.GetMetadata().GetConfState())
		}
	}
	return nil
}

// snapshotRecord takes the voters from a walpb.Snapshot, which has them from etcd 3.5 on.
func (r *logReader) snapshotRecord(b []byte) error {
	var index uint64
	var state []byte
	var s raftpb.ConfState
	if !scanFields(b, &index, nil, &state) || proto.Unmarshal(state, &s) != nil {
		return errRecord
	}
	if len(s.GetVoters()) > 0 {
		r.setVoters(index, &s)
	}
	return nil
}

// setVoters takes the voters of a Raft snapshot, unless those of a later one are known.
func (r *logReader) setVoters(index uint64, state *raftpb.ConfState) {
	if index <= r.votersIndex {
		return
	}
	r.voters, r.votersIndex = voters{}, index
	for _, id := range slices.Concat(state.GetVoters(), state.GetVotersOutgoing()) {
		r.voters[id] = true
	}
}

// readRaftSnapshot reads one file. It returns nil for a damaged one, which etcd ignores too.
func readRaftSnapshot(path string) (*raftpb.Snapshot, error) {
	b, err := directory.ReadAtMost(vfs.Default, path, maxRaftSnapshot)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrLog, err)
	}
	var crc uint64
	var data []byte
	s := new(raftpb.Snapshot)
	if !scanFields(b, &crc, &data) || checksum(0, data) != uint32(crc) || proto.Unmarshal(data, s) != nil {
		return nil, nil
	}
	return s, nil
}

// alone reports whether the writer of the log is the only voter, also after the entries that may
// not be committed, and whether the backend lists no learner beside it.
func (r *logReader) alone() bool {
	v := maps.Clone(r.voters)
	return v.applyAll(r.entries) == nil && len(v) == 1 && v[r.self] && (len(r.members) == 1 || !r.members[r.self])
}
