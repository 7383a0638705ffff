package pinfs

import "golang.org/x/sys/unix"

// blockBytes returns the unit in which s counts.
func blockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Frsize) }

// Preallocate implements vfs.File.
func (f file) Preallocate(offset, length int64) error {
	return withDescriptor(f.File, func(fd int) error {
		return unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, offset, length)
	})
}

// Prefetch implements vfs.File.
func (f file) Prefetch(offset, length int64) error {
	return withDescriptor(f.File, func(fd int) error { return unix.Fadvise(fd, offset, length, unix.FADV_WILLNEED) })
}

// SyncData implements vfs.File.
func (f file) SyncData() error { return withDescriptor(f.File, unix.Fdatasync) }

// SyncTo implements vfs.File. Like Pebble, it relies on sync_file_range only on the ext file systems. Some others
// accept the call and write nothing.
func (f file) SyncTo(length int64) (whole bool, err error) {
	err = withDescriptor(f.File, func(fd int) error {
		var s unix.Statfs_t
		if unix.Fstatfs(fd, &s) != nil || s.Type != unix.EXT4_SUPER_MAGIC {
			return unix.ENOSYS
		}
		return unix.SyncFileRange(fd, 0, length, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	})
	if err != unix.ENOSYS {
		return false, err
	}
	err = f.SyncData()
	return err == nil, err
}
