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
	"holdfast/internal/lib/writeback"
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
	s.made++
	dir := filepath.Join(s.dir, fmt.Sprintf("snapshot-%d", s.made))
	scratch := s.m.core.WriteBack().WatchScratch(s.m.fs, dir, s.m.config.MemoryShare(scratchMemoryShare))
	f, err := s.make(ctx, dir)
	if err != nil {
		_ = scratch.Stop() // the files are deleted
		return nil, err
	}
	return watchedSnapshot{f, scratch}, nil
}

// scratchMemoryShare lets a snapshot's files stay in a 20th of the memory. By default, Linux begins to write files
// when they take a tenth of the available memory.
const scratchMemoryShare = 20

// watchedSnapshot is a snapshot whose file may be written back while it is read.
type watchedSnapshot struct {
	*etcdfile.Snapshot
	scratch *writeback.Scratch
}

// Read withholds the checksum if the disk has failed to write the file, because wrong bytes may have been read.
func (s watchedSnapshot) Read(p []byte) (int, error) {
	if s.Remaining() == 0 {
		if err := s.scratch.Stop(); err != nil {
			return 0, err
		}
	}
	return s.Snapshot.Read(p)
}

// Close deletes the snapshot.
func (s watchedSnapshot) Close() error { return errors.Join(s.scratch.Stop(), s.Snapshot.Close()) }

// make exports the current state as a snapshot in etcd's format, if the disk has room for it.
func (s *snapshotter) make(ctx context.Context, dir string) (*etcdfile.Snapshot, error) {
	// Three times the store: Export's sorted copy and its file are each about as large, and not all
	// pages of the file are full. A compressed store can need more, so Export checks again as it writes.
	if err := s.checkSpace(3 * s.m.node.Sizes().Disk); err != nil {
		return nil, err
	}
	view, err := s.m.node.KV().WholeView()
	if err != nil {
		return nil, err
	}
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
		Dir:    dir,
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
