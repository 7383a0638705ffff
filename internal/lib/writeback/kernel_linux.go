package writeback

import "golang.org/x/sys/unix"

type kernel struct{}

// device accepts only local file systems that write from the page cache. Others, such as ZFS and overlayfs, accept
// sync_file_range and write nothing.
func (kernel) device(fd uintptr) (number uint64, ok bool) {
	var fs unix.Statfs_t
	var stat unix.Stat_t
	if unix.Fstatfs(int(fd), &fs) != nil || unix.Fstat(int(fd), &stat) != nil {
		return 0, false
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC:
		// A sandbox may forbid the call. Without flags it does nothing, so it takes no error from a later sync.
		return uint64(stat.Dev), unix.SyncFileRange(int(fd), 0, 0, 0) == nil
	}
	return 0, false
}

func (kernel) writeBack(fd uintptr, offset, length int64) error {
	for {
		if err := unix.SyncFileRange(int(fd), offset, length, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT); err != unix.EINTR {
			return err
		}
	}
}
