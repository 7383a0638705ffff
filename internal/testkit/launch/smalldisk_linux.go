package launch

import (
	"errors"
	"fmt"
	"math"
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

// allocateAllBut gives an empty file the free space of its file system, except for some bytes. A running member can take
// more than those between the measurement and the allocation. The file then grows in smaller steps.
func allocateAllBut(file *os.File, bytes int64) error {
	const leastStep = 4096 // a disk without room for that is full
	for size, step := int64(0), int64(math.MaxInt64); step >= leastStep; {
		var disk unix.Statfs_t
		if err := unix.Fstatfs(int(file.Fd()), &disk); err != nil {
			return err
		}
		rest := int64(disk.Bavail)*int64(disk.Bsize) - bytes
		if rest <= 0 {
			return nil
		}
		step = min(step, rest)
		switch err := unix.Fallocate(int(file.Fd()), 0, size, step); {
		case errors.Is(err, unix.ENOSPC):
			step /= 2
			if err := file.Truncate(size); err != nil { // the attempt may have taken a part
				return err
			}
		case err != nil || step == rest:
			return os.NewSyscallError("fallocate", err)
		default:
			size += step
		}
	}
	return nil
}
