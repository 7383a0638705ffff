package e2e

import (
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/servertest"
)

// The tests of full disks fill a volume while a member writes to it.
func TestVolumeFillsBesideAWriterIntegration(t *testing.T) {
	t.Parallel()
	volume := servertest.Volume(t, "btrfs", launch.LeastVolumeBytes)
	var done atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for block := make([]byte, 8<<20); !done.Load(); {
			_ = os.WriteFile(filepath.Join(volume.Dir, "table"), block, 0o600) // the disk may be full
		}
	})
	defer writer.Wait()
	defer done.Store(true)
	for range 20 {
		if err := volume.Leave(1 << 20); err != nil {
			t.Fatal(err)
		}
		// The writer's file can give its room back at any moment.
		if _, free, err := volume.Usage(); err != nil || free > 64<<20 {
			t.Fatalf("%d bytes are free: %v", free, err)
		}
	}
}
