package launch

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// mountSmallDisk mounts a file system in memory that a fault may fill.
func (c *Cluster) mountSmallDisk(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=600m,mode=700"); err != nil {
		return fmt.Errorf("%w: to mount a small file system needs root: %w", ErrUnavailable, err)
	}
	c.onClose(func() error { return os.NewSyscallError("unmount "+dir, unix.Unmount(dir, unix.MNT_DETACH)) })
	return nil
}

// allocateAllBut gives an empty file the free space of its file system, except for some bytes.
func allocateAllBut(file *os.File, bytes int64) error {
	var disk unix.Statfs_t
	if err := unix.Fstatfs(int(file.Fd()), &disk); err != nil {
		return err
	}
	size := int64(disk.Bavail)*int64(disk.Bsize) - bytes
	if size <= 0 {
		return nil
	}
	return os.NewSyscallError("fallocate", unix.Fallocate(int(file.Fd()), 0, 0, size))
}
