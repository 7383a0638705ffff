//go:build unix

// Package platform has the system calls that Unix has and Windows lacks. Members need them. The client commands are
// in the same binary, and must compile for Windows, where a member refuses to keep data on disk.
package platform

import (
	"cmp"
	"io/fs"
	"syscall"

	"golang.org/x/sys/unix"
)

// Descriptor is the type of an open file in package syscall.
type Descriptor = int

// Umask sets the umask of the process, and returns the previous one.
func Umask(mask int) int { return syscall.Umask(mask) }

// FileLimit returns the limit of open files.
func FileLimit() int {
	limit := syscall.Rlimit{Cur: 1 << 16} // if the system does not tell
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	return int(min(limit.Cur, 1<<30))
}

// Owner returns the user and the group of a file on disk. ok is false if the system has no such numbers.
func Owner(info fs.FileInfo) (uid, gid uint32, ok bool) {
	s := info.Sys().(*syscall.Stat_t)
	return s.Uid, s.Gid, true
}

// UnlinkedSize returns the size of an open file that has no name left. It returns 0 for any other descriptor.
func UnlinkedSize(fd Descriptor) int64 {
	var s syscall.Stat_t
	if syscall.Fstat(fd, &s) != nil || s.Nlink > 0 {
		return 0
	}
	return s.Size
}

// LacksInodes reports whether the file system of path limits the number of its files, and can create fewer than want.
func LacksInodes(path string, want uint64) bool {
	var s unix.Statfs_t
	return unix.Statfs(path, &s) == nil && s.Files > 0 && uint64(s.Ffree) < want
}

// Redirect atomically makes the descriptor fd refer to the open file of to.
func Redirect(fd, to uintptr) error {
	defer unix.CloseOnExec(int(fd))
	return unix.Dup2(int(to), int(fd))
}

// ReusePort sets SO_REUSEPORT on a socket before it is bound.
func ReusePort(_, _ string, c syscall.RawConn) error {
	var failed error
	err := c.Control(func(fd uintptr) {
		failed = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
	})
	return cmp.Or(err, failed)
}
