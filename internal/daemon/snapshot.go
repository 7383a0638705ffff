package daemon

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/server"
	"holdfast/internal/feature/migrate/etcdfile"
	"holdfast/internal/lib/directory"
	"holdfast/internal/state/command"
)

// snapshotter creates snapshots in etcd's format, one at a time, because each needs up to twice the size of the store
// while it is created. The free disk space limits the number of snapshots that have not been read yet.
type snapshotter struct {
	m    *Member
	dir  string
	turn *semaphore.Weighted // held while a snapshot is being created
	made int                 // number of snapshots so far; only the holder of turn uses it
}

// snapshots returns the function that creates snapshots, or nil if the member's files are not on the disk.
func (m *Member) snapshots() func(context.Context) (server.SnapshotFile, error) {
	if vfs.Root(m.fs) != vfs.Default {
		return nil
	}
	if m.core.Dir().ScratchDir() == "" {
		return func(context.Context) (server.SnapshotFile, error) {
			return nil, status.Error(codes.FailedPrecondition, needsScratch("a snapshot")+`; "holdfast backup" needs none`)
		}
	}
	s := &snapshotter{m: m, dir: m.core.Dir().ScratchDir(), turn: semaphore.NewWeighted(1)}
	return s.take
}

// errNoSpace is the error if there is too little disk space for a snapshot.
var errNoSpace = errors.New("not enough disk space to create a snapshot")

// take waits for its turn and creates a snapshot.
func (s *snapshotter) take(ctx context.Context) (server.SnapshotFile, error) {
	if err := s.turn.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.turn.Release(1)
	f, err := s.make(ctx)
	if err != nil {
		return nil, err // not f, because a nil pointer in the interface would not be nil
	}
	return f, nil
}

// make exports the current state as a snapshot in etcd's format, if the disk has room for it.
func (s *snapshotter) make(ctx context.Context) (*etcdfile.Snapshot, error) {
	// Three times the store: Export's sorted copy and its file are each about as large, and not all
	// pages of the file are full. A compressed store can need more, so Export checks again as it writes.
	if err := s.checkSpace(3 * s.m.node.Sizes().Disk); err != nil {
		return nil, err
	}
	view, err := s.m.node.KV().WholeView()
	if err != nil {
		return nil, err
	}
	s.made++
	var alarms []*pb.AlarmMember
	for _, a := range s.m.node.Alarms() {
		t := pb.AlarmType_NOSPACE
		if a.Type == command.AlarmCorrupt {
			t = pb.AlarmType_CORRUPT
		}
		alarms = append(alarms, &pb.AlarmMember{MemberID: uint64(a.Member), Alarm: t})
	}
	return etcdfile.Export(ctx, etcdfile.ExportConfig{
		View:   view,
		FS:     s.m.fs,
		Dir:    filepath.Join(s.dir, fmt.Sprintf("snapshot-%d", s.made)),
		Alarms: alarms,
		Room:   s.checkSpace,
	})
}

// checkSpace returns an error unless this many bytes fit on the disk beside the reserve of --min-free-bytes.
func (s *snapshotter) checkSpace(bytes int64) error {
	usage, err := directory.Usage(s.m.fs, s.m.fs.PathDir(s.dir))
	if errors.Is(err, vfs.ErrUnsupported) {
		return nil // the file system does not report its size
	}
	if err != nil {
		return fmt.Errorf("check the free disk space: %w", err)
	}
	if need := uint64(bytes) + s.m.scratchReserve; usage.AvailBytes < need {
		return fmt.Errorf("%w: it may take %d bytes, and %d are free in %s", errNoSpace, need, usage.AvailBytes, s.m.fs.PathDir(s.dir))
	}
	return nil
}
