package daemon

import "golang.org/x/sys/unix"

// isTmpfs reports whether the files at path are kept in memory.
func isTmpfs(path string) bool {
	var s unix.Statfs_t
	return unix.Statfs(path, &s) == nil && s.Type == unix.TMPFS_MAGIC
}
