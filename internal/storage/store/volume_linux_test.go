package store

import (
	"crypto/rand"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/platform"
	"holdfast/internal/testkit/launch"
	"holdfast/internal/testkit/servertest"
)

// The copy of a blob file has all its space from the beginning, and in the end takes only what it has used of that.
// The file system's free space judges, because Btrfs can keep space that belongs to no file.
func TestReservedSpaceComesBackIntegration(t *testing.T) {
	const reserved, used, slack = 32 << 20, 3<<20 + 1, 1 << 20
	for _, fileSystem := range launch.FileSystems {
		t.Run(fileSystem, func(t *testing.T) {
			v := servertest.Volume(t, fileSystem, launch.LeastVolumeBytes)
			free := func() int64 {
				_, bytes, err := v.Usage()
				mustAll(t, err)
				return bytes
			}
			before := free()
			f, err := vfs.Default.Create(filepath.Join(v.Dir, "copy"), MergeCategory)
			mustAll(t, err)
			mustAll(t, reserve(f, reserved))
			if taken := before - free(); taken < reserved-slack {
				t.Errorf("only %d bytes are reserved", taken)
			}
			content := make([]byte, used)
			rand.Read(content) // never fails
			_, err = f.Write(content)
			mustAll(t, err, f.Sync(), platform.ReleasePreallocated(f.Fd), f.Close())
			if taken := before - free(); taken > used+slack {
				t.Errorf("a file of %d bytes takes %d", used, taken)
			}
		})
	}
}
