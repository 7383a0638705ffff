//go:build unix && !linux

package pinfs

import "golang.org/x/sys/unix"

// blockBytes returns the unit in which s counts.
func blockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Bsize) }

// Preallocate implements vfs.File. It is optional.
func (file) Preallocate(_, _ int64) error { return nil }

// Prefetch implements vfs.File. It is optional.
func (file) Prefetch(_, _ int64) error { return nil }

// SyncData implements vfs.File.
func (f file) SyncData() error { return f.Sync() }

// SyncTo implements vfs.File.
func (f file) SyncTo(int64) (whole bool, err error) {
	err = f.Sync()
	return err == nil, err
}
