package directory

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/lib/platform"
)

// minInodes is how many files a flush of the store may have to create.
const minInodes = 8

// Usage is fs.GetDiskUsage with two corrections. A file system that reports a size of 0, as some of FUSE do, cannot tell
// its free space: the error is vfs.ErrUnsupported. And no bytes are available on one that can create no files.
func Usage(fs vfs.FS, path string) (vfs.DiskUsage, error) {
	usage, err := fs.GetDiskUsage(path)
	if err == nil && usage == (vfs.DiskUsage{}) {
		err = vfs.ErrUnsupported
	}
	if LacksInodes(fs, path, minInodes) {
		usage.AvailBytes = 0
	}
	return usage, err
}

// LacksInodes reports whether the file system of path limits the number of its files, and can create fewer than want.
func LacksInodes(fs vfs.FS, path string, want uint64) bool {
	return OnDisk(fs) && platform.LacksInodes(path, want)
}
