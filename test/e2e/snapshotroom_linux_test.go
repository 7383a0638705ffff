package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// TestRoomForSnapshotSaveIntegration saves a snapshot on a disk that is a third full. With less room than
// the store takes, "status" warns, the snapshot fails without an alarm, and the advice helps.
func TestRoomForSnapshotSaveIntegration(t *testing.T) {
	c := startOnVolumes(t, fullDiskCase{"ext4", 1}, false)
	m := c.Members[0]
	// Two reserves of values that do not compress. With its log, the member takes a third of the disk.
	c.leave(0, 7*c.reserve)
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 1<<20)
	for i := range 2 * c.reserve >> 20 {
		_, _ = random.Read(value) // it never fails
		_, err := c.client.Put(within(t), fmt.Sprint(i), string(value))
		c.must(err)
	}

	file, endpoint := filepath.Join(t.TempDir(), "saved.db"), "--endpoints="+m.ClientURL()
	awaitWarning := func(want bool) {
		t.Helper()
		c.until("status knows the room", func(context.Context) error {
			r := run(t, "status", endpoint)
			said := r.Stdout + r.Stderr
			if strings.Contains(said, "--scratch-dir") != want {
				return errors.New(said)
			}
			return nil
		})
	}
	saves := func() {
		t.Helper()
		awaitWarning(false)
		mustPrint(t, run(t, "snapshot", "save", file, endpoint), 0)
		mustPrint(t, run(t, "snapshot", "status", file), 0)
	}
	usual := m.Flags
	restart := func(flags ...string) {
		c.must(m.Stop(syscall.SIGTERM))
		m.Flags = slices.Concat(usual, flags)
		c.must(m.Start())
		c.must(m.Ready(within(t)))
	}
	restart() // which flushes, so that the store takes no more room later
	// The member now deletes its old log, which would add to the room that the next steps leave.
	c.until("the old log is deleted", func(context.Context) error {
		segments, err := filepath.Glob(filepath.Join(m.Dir, "log", "*.log"))
		if len(segments) == 0 || len(segments) > 3 {
			return errors.Join(err, fmt.Errorf("the log has %d segments", len(segments)))
		}
		return nil
	})
	saves()

	c.leave(0, 3*c.reserve)
	awaitWarning(true)
	mustPrint(t, run(t, "snapshot", "save", file, endpoint), 5, "not enough disk space", "--scratch-dir")
	if left, err := os.ReadDir(filepath.Join(m.Dir, "scratch")); err != nil || len(left) > 0 {
		t.Errorf("the temporary files are %v, %v", left, err)
	}
	if strings.Contains(m.Log(), "free disk space is below --min-free-bytes") {
		t.Error("the snapshot has taken the reserve")
	}

	// The packages and the image have --scratch-dir in memory, where a large file would get the member killed.
	memory, err := os.MkdirTemp("/dev/shm", "holdfast-test-")
	c.must(err)
	defer os.RemoveAll(memory)
	restart("--scratch-dir="+memory, "--memory-bytes=256MiB")
	awaitWarning(true)
	mustPrint(t, run(t, "snapshot", "save", file, endpoint), 5, "is in memory")

	restart("--scratch-dir=" + t.TempDir())
	saves()

	// A client that stops reading loses its snapshot when the disk fills, and the room of the file comes back.
	c.leave(0, 7*c.reserve)
	restart()
	maintenance := pb.NewMaintenanceClient(c.client.ActiveConnection())
	stream, err := maintenance.Snapshot(within(t), &pb.SnapshotRequest{}, grpc.WaitForReady(true))
	c.must(err)
	_, err = stream.Recv()
	c.must(err)
	c.leave(0, c.reserve)
	c.until("the snapshot's file is deleted", func(context.Context) error {
		if free := c.free(0); free < 2*c.reserve {
			return fmt.Errorf("%d bytes are free", free)
		}
		return nil
	})
	for err == nil {
		_, err = stream.Recv()
	}
	if !strings.Contains(err.Error(), "writes need its disk space") {
		t.Errorf("the snapshot has ended with %v", err)
	}
}
